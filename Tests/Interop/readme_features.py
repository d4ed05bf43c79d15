"""The tests with which `make test` tries the features of README.md. A feature is known by the page to which the README links it."""

# conftest.py lets these run on debug programs. Each has relatives in its file that run on optimised programs, or its whole file is quick.
TESTS = {
    "PARITY.md": [
        "test_differential.py::test_generated_requests_match_go", "test_configuration_files.py::test_file_is_read_as_by_go",
        "test_clients.py::test_patroni"],
    "MIGRATION.md": ["test_cluster.py::test_a_go_cluster_is_replaced_by_ours_and_back"],
    "README.md#kinds-of-request": [
        "test_cluster.py::test_every_member_serves_keys_and_leases", "test_watch.py::test_etcdctl_watch",
        "test_auth.py::test_etcdctl_manages_users_and_roles"],
    "OPERATIONS.md#leader-failover": [
        "test_leader_loss.py::test_no_write_fails_or_is_applied_twice_when_leaders_are_killed[ours-ours-ours]"],
    "Guarantees.md": ["test_repair.py::test_a_running_member_repairs_a_flipped_value[follower]"],
    "Auto.md": ["test_auto.py::test_one_command_line_founds_heals_and_keeps_a_removed_member_out"],
    "Undo.md": ["test_undo.py::test_a_deleted_prefix_comes_back_except_for_later_changes"],
    "Backups.md#continuous-backups": [
        "test_backup.py::test_restores_to_random_moments_equal_the_history",
        "buckets/test_protocol.py::test_a_member_starts_and_serves_without_its_bucket_and_catches_up"],
    "Overload.md": ["test_queues.py::test_a_wait_can_be_seen_but_only_by_root_in_top"],
    "Overload.md#limits-for-single-clients": [
        "test_client_limits.py::test_go_clients_go_on", "test_quota.py::test_the_alarm_ends_without_a_defragmentation"],
    "WhoDoesWhat.md": ["test_usage.py::test_the_busiest_client_comes_first"],
    "Data.md": ["test_documentation.py::test_marked_code_blocks_work_when_pasted[README.md]"],
    "DEV.md": ["test_dev.py::test_two_clusters_start_at_once_and_leave_nothing_behind"],
    "Monitoring.md#the-status-page": ["test_status_page.py::test_every_member_knows_the_state_of_the_others"],
    "Helm.md": ["test_chart_hook.py::test_the_next_hook_starts_the_pods_that_a_killed_one_has_stopped"],
}

# The other links of the README, above its list of documents.
WITHOUT_TEST_HERE = {
    "LIBRARIES.md": "`make interop-debug` runs the tutorial of the Swift client against a debug member",
    "CONTAINER.md": "an image and a package need the optimised programs, so `make test-release` tries them",
    "SECURITY.md#known-vulnerabilities": "a scan of the image, which `make test-release` makes",
    "README.md#beside-go-etcd": "a measurement",
    "README.md#losing-the-leader": "a measurement",
    "README.md": "measurements",
}


def names(test, node):
    """Whether `test` is the test with the ID `node`, with these parameters or with any."""
    name = node.partition("Interop/")[2]
    return name == test or name.startswith(f"{test}[")


def tries_a_feature(node):
    return any(names(test, node) for tests in TESTS.values() for test in tests)
