"""A pytest plugin that runs the clients' own tests with the members of a cluster."""

import contextlib
import functools
import os
import types

import hypothesis
import pytest
from common import MEMBERS, order

# Each test starts etcdctl once or twice.
EXAMPLES = 10

LEFT_OUT = {
    "test_snapshot": "a snapshot of Quorate is a backup, which etcdctl cannot read",
    "test_user_pwd_auth": "it replaces a module by a name that no module has",
}

# The settings with the address of the server for each client, and for etcdctl.
HOST, PORT = MEMBERS[0]
os.environ["TEST_ETCD_HTTP_URL"] = os.environ["TOOZ_TEST_HTTP_URL"] = f"http://{HOST}:{PORT}"
os.environ["TOOZ_TEST_ETCD_PORT"] = str(PORT)
os.environ["TEST_ETCD_VERSION"] = "v3.5"


def pytest_collection_modifyitems(items):
    # Newer versions of hypothesis reject the way in which the tests share their client.
    shared = [hypothesis.HealthCheck.function_scoped_fixture]
    few = hypothesis.settings(deadline=None, max_examples=EXAMPLES, suppress_health_check=shared)
    for module in {item.module for item in items}:
        module._out_quorum = out_quorum
        if etcd3 := getattr(module, "etcd3", None):
            # It only supports etcd's default port, which another program may use.
            etcd3.client = functools.partial(etcd3.client, host=HOST, port=PORT)
            os.environ["ETCDCTL_ENDPOINTS"] = f"{HOST}:{PORT}"
        if module.__name__.endswith("test_auth"):
            # The same holds for this test of aetcd.
            module.aetcd = types.SimpleNamespace(Client=functools.partial(module.aetcd.Client, HOST, PORT))
    for item in items:
        if hypothesis.is_hypothesis_test(item.function):
            few(item.function)
        if reason := LEFT_OUT.get(item.originalname):
            item.add_marker(pytest.mark.skip(reason))


@contextlib.contextmanager
def out_quorum():
    """Freezes the other members. The original searches for their processes by name."""
    for place in 1, 2:
        order("freeze", place)
    try:
        yield
    finally:
        for place in 1, 2:
            order("thaw", place)
