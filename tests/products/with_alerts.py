"""`promtool` accepts the alerts, and each fires for its own problem after its time, and not earlier."""

import json
import pathlib
import re
from typing import Any

from site_under_test import fetch, new_site, output

ALERTS = pathlib.Path(__file__).resolve().parents[2] / "examples/deploy/alerts.yaml"
RULE = re.compile(
    r'alert: (\w+)\n +expr: quorate_problem\{problem="(\w+)"\} == 1\n +for: (\d+)m\n'
    r" +annotations:\n +summary: (.*)\n +description: (.*)"
)


def case(rule: tuple[str, ...], severities: dict[str, str]) -> dict[str, Any]:
    """The problem begins in the second minute, and ends in the eleventh."""
    alert, problem, minutes, summary, description = rule
    series = [
        {
            "series": f'quorate_problem{{problem="{name}",severity="{severity}",pod="a"}}',
            "values": "0 1x9 0" if name == problem else "0x11",
        }
        for name, severity in severities.items()
    ]
    firing = {
        "exp_labels": {"problem": problem, "severity": severities[problem], "pod": "a"},
        "exp_annotations": {"summary": json.loads(summary), "description": json.loads(description)},
    }
    moments = [(int(minutes), []), (int(minutes) + 1, [firing]), (11, [])]
    checks = [{"eval_time": f"{at}m", "alertname": alert, "exp_alerts": due} for at, due in moments]
    checks.append({"eval_time": "11m", "alertname": "QuorateNotScraped", "exp_alerts": []})
    return {"interval": "1m", "input_series": series, "alert_rule_test": checks}


def case_of_readiness() -> dict[str, Any]:
    """One pod is never ready, and the other one only for five minutes."""
    values = {"a": "0x10", "b": "1x4 0x5"}
    series = [{"series": f'quorate_ready{{job="shop",pod="{pod}"}}', "values": values[pod]} for pod in values]
    expression = 'count(ALERTS{alertname="QuorateNothingReady",alertstate="firing"})'
    moments = [(7, []), (8, [{"labels": "{}", "value": 1}])]
    checks = [{"expr": expression, "eval_time": f"{at}m", "exp_samples": due} for at, due in moments]
    return {"interval": "1m", "input_series": series, "promql_expr_test": checks}


with new_site() as site:
    site.start_members()
    page = fetch(f"http://{site.monitors[0]}/metrics")
    severities = dict(re.findall(r'quorate_problem\{problem="(\w+)",severity="(\w+)"\}', page))
    rules = RULE.findall(ALERTS.read_text())
    needed = {name for name, severity in severities.items() if severity != "notice"}
    assert needed and needed == {rule[1] for rule in rules}, (needed, rules)
    print(output("promtool", "check", "rules", "--lint-fatal", str(ALERTS)))
    cases = [case(rule, severities) for rule in rules] + [case_of_readiness()]
    tests = {"rule_files": [str(ALERTS)], "tests": cases}
    print(output("promtool", "test", "rules", site.write("tests.json", json.dumps(tests))))
