"""Prometheus finds every series that the dashboard and the alerts of etcd's mixin use.

If ETCD_MIXIN names the folder `contrib/mixin` of etcd's sources, its own queries and rules are evaluated, too. That
needs `jsonnet`.
"""

import json
import os
import time
import urllib.parse
from typing import Any

from site_under_test import fetch, free_port, new_site, output, until

SERIES = """
    etcd_server_has_leader etcd_server_leader_changes_seen_total etcd_server_proposals_failed_total
    etcd_server_proposals_pending etcd_server_proposals_committed_total etcd_server_proposals_applied_total
    etcd_server_version{server_version!=""} etcd_server_id{server_id!=""} etcd_server_health_failures
    etcd_server_slow_apply_total etcd_server_heartbeat_send_failures_total etcd_server_quota_backend_bytes>0
    etcd_mvcc_db_total_size_in_bytes etcd_mvcc_db_total_size_in_use_in_bytes etcd_debugging_mvcc_keys_total==1
    etcd_network_peer_sent_failures_total{To!=""} etcd_network_peer_sent_bytes_total>0
    etcd_network_peer_received_bytes_total>0 etcd_network_client_grpc_received_bytes_total>0
    etcd_network_client_grpc_sent_bytes_total>0 process_resident_memory_bytes os_fd_used<os_fd_limit
    grpc_server_started_total{grpc_service="etcdserverpb.Watch",grpc_type="bidi_stream"}>0
    grpc_server_handled_total{grpc_method="Put",grpc_type="unary",grpc_code="OK"}>0
""".split()
HISTOGRAMS = """
    etcd_disk_wal_fsync_duration_seconds etcd_disk_backend_commit_duration_seconds
    etcd_network_peer_round_trip_time_seconds grpc_server_handling_seconds
""".split()


def query(expression: str) -> list[Any]:
    response = fetch(f"http://{address}/api/v1/query?{urllib.parse.urlencode({'query': expression})}")
    return json.loads(response)["data"]["result"]


def check_mixin(folder: str) -> None:
    def evaluate(file: str, field: str) -> Any:
        code = f"((import 'config.libsonnet') + {{_config+:: {{grafana7x: true}}}} + (import '{file}')).{field}"
        return json.loads(output("jsonnet", "-J", folder, "-e", code))

    rules = evaluate("alerts/alerts.libsonnet", "prometheusAlerts")
    print(output("promtool", "check", "rules", site.write("rules.json", json.dumps(rules))))
    (dashboard,) = evaluate("dashboards/etcd-grafana7x.libsonnet", "grafanaDashboards").values()
    targets = [target["expr"] for row in dashboard["rows"] for panel in row["panels"] for target in panel["targets"]]
    for target in targets:
        until(f"{target} has data", lambda: query(target.replace("$cluster", "etcd").replace("$__rate_interval", "1m")))
    # Alerts have a delay of minutes, so they ignore the start of a cluster.
    time.sleep(60)
    for rule in rules["groups"][0]["rules"]:
        assert query(rule["expr"]) == [], rule
    print(f"{len(targets)} queries of the dashboard have data, and no alert fires")


with new_site() as site:
    site.start_members()
    address = f"127.0.0.1:{free_port()}"
    job = {"job_name": "etcd", "scrape_interval": "2s", "static_configs": [{"targets": site.monitors}]}
    config = site.write("prometheus.yml", json.dumps({"scrape_configs": [job]}))
    site.start("prometheus", "prometheus", f"--config.file={config}", f"--web.listen-address={address}", "--storage.tsdb.path=db")
    site.start("watch", "etcdctl", f"--endpoints={site.clients[0]}", "watch", "key")
    site.etcdctl("put", "key", "value")
    for expression in ["sum(up)==3", *SERIES, *(f"histogram_quantile(0.99, {it}_bucket)>0" for it in HISTOGRAMS)]:
        until(f"{expression} has data", lambda: query(expression))
    if mixin := os.environ.get("ETCD_MIXIN"):
        check_mixin(mixin)
