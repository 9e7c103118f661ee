"""Alerts fire in the situation that they name, and end after it: by promtool, on made-up series and its own time."""

import shutil
import subprocess
from pathlib import Path

import pytest
import yaml

RULES = Path(__file__).resolve().parents[2] / "ops" / "prometheus" / "benteng.rules.yml"
DAY = 86400
STARTED = "benteng_process_start_time_seconds{}"
HTTP = "benteng_http_logins_refused_total{}"
SQL = 'benteng_sql_logins_refused_total{sqlstate="28P01",}'
S3 = 'benteng_s3_requests_total{operation="Unsupported",status="403",}'
DENIED = 'benteng_s3_requests_total{operation="GetObject",status="403",}'
AUTHORITY = 'benteng_certificate_expires_seconds{certificate="authority",}'
DOOR = 'benteng_certificate_expires_seconds{certificate="door",}'
SCRUBBED = "benteng_objects_scrub_finished_seconds_ago{}"
PERIOD = "benteng_scrub_period_seconds{}"
APPLIED, APPLIED_ELSEWHERE = "benteng_raft_applied_log_index{}", 'benteng_raft_applied_log_index{node="b",}'
GUESSES = "0+60x40 2400x400"

# What fires at minute 35, if anything, and the series of one node, a sample a minute. At minute 420 all is over.
CASES = {
    "an abort every ten minutes": ("BentengRestarts", {STARTED: "1x8 stale 600x8 stale 1200x8 stale 1800x400"}),
    "an upgrade and its way back": (None, {STARTED: "1x9 600x9 1200x420"}),
    "no leader": ("BentengNoLeader", {"benteng_raft_knows_leader{}": "0x40 1x400"}),
    "one node hears none": ("BentengNodeCutOff", {"benteng_raft_knows_leader{}": "0x40 1x400", 'benteng_raft_knows_leader{node="b",}': "1x440"}),
    "a snapshot without room": ("BentengSnapshotWaitsForRoom", {"benteng_raft_snapshot_lacks_bytes{}": "5000000x40 0x400"}),
    "a replica stands still": ("BentengReplicaLags", {APPLIED: "0x40 41+1x400", APPLIED_ELSEWHERE: "0+1x440"}),
    "a replica is scraped a minute earlier": (None, {APPLIED: "0+90000x440", APPLIED_ELSEWHERE: "90000+90000x440"}),
    "rows that differ": ("BentengReplicasDiffer", {"benteng_objects_rows_differing{}": "0x30 3x20 0x400"}),
    "a log that nobody takes": ("BentengLogLinesLost", {"benteng_log_lines_lost_total{}": "0x32 9x400"}),
    "guesses at http alone": ("BentengLoginsRefused", {HTTP: GUESSES}),
    "guesses at sql alone": ("BentengLoginsRefused", {SQL: GUESSES}),
    "an old s3 key": ("BentengLoginsRefused", {S3: GUESSES}),
    "a few at each door": ("BentengLoginsRefused", dict.fromkeys((HTTP, SQL, S3), "0+8x40 320x400")),
    "one burst of guesses": ("BentengLoginsRefused", {HTTP: "0x32 5000x400", SQL: "0x440"}),
    "a good key without the right": (None, {DENIED: GUESSES}),
    "two years of the authority": ("BentengAuthorityEnds", {AUTHORITY: f"{730 * DAY}x40 {7300 * DAY}x400"}),
    "a month of the door": (None, {DOOR: f"{29 * DAY}x440"}),
    "a week of the door": ("BentengCertificateEnds", {DOOR: f"{7 * DAY}x40 {29 * DAY}x400"}),
    "a state built anew between scrapes": ("BentengDamageFound", {"benteng_kv_given_up{}": "0x30 stale 1x400"}),
    "a state built anew long ago": (None, {"benteng_kv_given_up{}": "1x30 stale 1x400"}),
}


def check(folder, series, firing):
    """`firing`: by minute, the only alert that fires then, or None."""
    if not shutil.which("promtool"):
        pytest.skip("promtool is not installed")
    given = [{"series": name.replace("}", 'job="benteng",instance="a"}'), "values": values} for name, values in series.items()]
    asked = [
        {
            "expr": 'count by (alertname) (ALERTS{alertstate="firing"})',
            "eval_time": f"{minute}m",
            "exp_samples": [{"labels": f'{{alertname="{alert}"}}', "value": 1}] if alert else [],
        }
        for minute, alert in firing.items()
    ]
    test = {"interval": "1m", "input_series": given, "promql_expr_test": asked}
    (folder / "test.yml").write_text(yaml.safe_dump({"rule_files": [str(RULES)], "tests": [test]}))
    done = subprocess.run(["promtool", "test", "rules", folder / "test.yml"], capture_output=True, text=True)
    assert done.returncode == 0, done.stdout + done.stderr


@pytest.mark.parametrize("case", CASES)
def test_an_alert_comes_and_goes_with_its_cause(case, tmp_path):
    alert, series = CASES[case]
    check(tmp_path, series, {35: alert, 420: None})


@pytest.mark.parametrize("period, ago, alert", [(14, 16, "BentengScrubLate"), (3, 5, "BentengScrubLate"), (30, 20, None)])
def test_a_scrub_is_late_by_the_period_of_its_node(period, ago, alert, tmp_path):
    check(tmp_path, {PERIOD: f"{period * DAY}x90", SCRUBBED: f"{ago * DAY}x70 0x20"}, {65: alert, 80: None})
