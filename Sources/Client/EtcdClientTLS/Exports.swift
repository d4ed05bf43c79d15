// TLS is a part of `EtcdClient`. This module keeps the programs that import it compiling.

@_exported public import EtcdClient
