from support.docker import docker, engine  # noqa: F401
