"""A site as its operator has it: installed by the blocks of docs/install.md, run by systemd from ops/benteng.service."""

import contextlib, json, pathlib, re, shutil, time

from .cluster import Network
from .machine import Machine, image, within

ROOT = pathlib.Path(__file__).resolve().parents[2]
BLOCKS = dict(re.findall(r"^## ([^\n]+)\n.*?^```sh\n(.*?)^```", (ROOT / "docs/install.md").read_text(), re.M | re.S))
CONFIG = "/etc/benteng/benteng.toml"
# What the node has said since systemd started it last.
SAID = "journalctl -o cat _SYSTEMD_INVOCATION_ID=$(systemctl show benteng -P InvocationID)"


class Breach(Exception):
    pass


class Site:
    """Machines, and their operator at the first. `ends` takes what must be undone."""

    def __init__(self, binary, folder, ends):
        # Fetched first: the private network leads nowhere.
        self.binary, self.folder, self.files = binary, folder, image()
        self.network, self.machines, self.login, self.unfollowed = Network(), [], {}, set(BLOCKS)
        self.ends = ends
        ends.callback(self.network.remove)

    def follow(self, machine, heading, **env):
        self.unfollowed.discard(heading)
        return machine.do(BLOCKS[heading], **env)

    def machine(self):
        machine = Machine(self.files, self.folder, self.network, len(self.machines) + 1)
        self.machines.append(machine)
        self.ends.callback(machine.halt)
        shutil.copy(self.binary, machine.root / "root/benteng")
        shutil.copytree(ROOT / "ops", machine.root / "root/ops")
        # A hundredth of what is usual, so that a debug build, too, says more than that.
        (machine.root / "etc/systemd/journald.conf").write_text("[Journal]\nRateLimitBurst=100\n")
        machine.boot()
        self.follow(machine, "On each machine", ADDRESS=machine.address, ZONE=f"rack of {machine.name}")
        return machine

    def install(self):
        first = self.machine()
        token = re.search(r"BENTENG_ADMIN_TOKEN=(\S+)", self.follow(first, "The first node"))[1]
        serves(first)
        password = json.loads(self.follow(first, "The first administrator", TOKEN=token))["password"]
        self.login = {"BENTENG_ADMIN_URL": f"https://{first.name}:7401", "BENTENG_CA_FILE": "/var/lib/benteng/ca.pem",
                      "BENTENG_ADMIN_USER": "siti", "BENTENG_ADMIN_PASSWORD": password}
        for further in (self.machine(), self.machine()):
            for file in ("etc/benteng/keys/root.key", "var/lib/benteng/ca.pem"):
                shutil.copy(first.root / file, further.root / "root")
            token = json.loads(self.do("benteng node add --output json"))["token"]
            self.follow(further, "Each further node", TOKEN=token, FIRST=first.name)
            serves(further)
        self.whole()
        key = json.loads(self.do("benteng key create --user siti --output json"))
        self.login |= {"AWS_ACCESS_KEY_ID": key["access_key_id"], "AWS_SECRET_ACCESS_KEY": key["secret_access_key"]}
        self.do("head -c 9M /dev/urandom >akta; benteng bucket create arsip; benteng object put akta s3://arsip/akta")

    def do(self, script):
        return self.machines[0].do(script, **self.login)

    def whole(self):
        def is_whole():
            status = json.loads(self.machines[0].attempt("benteng site status --output json", **self.login).stdout or "{}")
            return status.get("survives_one_loss") and status["copies"] == 3 and not status["groups_moving"] and not status["chunks_short"]

        if not within(180, is_whole):
            raise Breach("the site did not become whole")

    def bench(self, ops, requests):
        self.do(f"benteng bench s3 --endpoint https://$(hostname):7400 --ops {ops} --size 100 --requests {requests} --seconds 120 --keep")

    def query(self, expression):
        """The series that Prometheus has for it; none while that starts."""
        asked = self.machines[0].attempt('promtool query instant -o json http://127.0.0.1:9090 "$Q"', Q=expression)
        return json.loads(asked.stdout or "[]")

    def alerts(self):
        """Names of those that are pending or firing."""
        return {series["metric"]["alertname"] for series in self.query("ALERTS")}

    def reads(self):
        self.do("rm -f again; benteng object get s3://arsip/akta again; cmp akta again")


def serves(machine):
    if not within(90, lambda: machine.holds(f"systemctl is-active benteng && {SAID} | grep 'node serves'")):
        raise Breach(f"{machine.name} does not serve: {machine.do('journalctl -u benteng -o cat -n 9')}")


def the_sandbox_lets_a_node_work(site):
    site.do("grep -E '^Seccomp:\\s2' /proc/$(systemctl show benteng -P MainPID)/status")
    site.do("printf 'desa,jiwa\\nWale,20\\nTomba,22\\n' >jiwa.csv; benteng ingest file --opd dukcapil jiwa.csv")
    site.do("benteng sql --output csv -c 'SELECT sum(jiwa) FROM dukcapil.jiwa' | grep -w 42; benteng scrub run --wait")


def commands_trust_whom_the_machine_trusts(site):
    ask = "env -u BENTENG_CA_FILE benteng sql -c 'SELECT 1'"
    site.do(f"{ask} 2>&1 | grep UnknownIssuer; SSL_CERT_FILE=$BENTENG_CA_FILE {ask}")


def prometheus_fills_the_dashboard(site):
    site.follow(site.machines[0], "Monitoring", **site.login)
    panels = json.loads((ROOT / "ops/grafana/benteng.json").read_text())["panels"]
    empty = {target["expr"].replace("$job", "benteng") for panel in panels if panel["title"] != "Failed requests"
             for target in panel["targets"]} | {"sum(up) == 3", "benteng_build_info"}

    def filled():
        site.bench("put,get", 3)
        empty.difference_update([expression for expression in empty if site.query(expression)])
        return not empty

    if not within(150, filled):
        raise Breach(f"no data for {sorted(empty)}")


def alerts_tell_of_a_lost_majority(site):
    wanted = {"BentengNodeDown", "BentengNoLeader"}
    if wanted & site.alerts():
        raise Breach(f"{site.alerts()} at a whole site")
    for machine in site.machines[1:]:
        machine.do("systemctl stop benteng")
    told, seen = within(150, lambda: wanted <= site.alerts() and site.query("sum(up) == 1")), site.alerts()
    for machine in site.machines[1:]:
        machine.do("systemctl start benteng")
    site.whole()
    if not told:
        raise Breach(f"the survivor is not scraped, or alerts lack: {seen}")


def the_runbooks_can_look(site):
    """Their commands that have no placeholder, and stop nothing."""
    books = "".join(book.read_text() for book in (ROOT / "ops/runbooks").glob("*.md"))
    for command in sorted(set(re.findall(r"`((?:benteng|journalctl|systemctl) [^`]+)`", books))):
        if not re.search(r"[A-Z]{2}|^systemctl (stop|restart)|^benteng init", command):
            # grep ends with 1 where it finds nothing.
            site.do(f"{command} || [ $? = 1 ]" if "| grep" in command else command)


def rates_are_reloaded(site):
    site.do(f"printf '[repair]\\nrate_mib = 77\\n' >>{CONFIG}; systemctl reload benteng")
    if not within(60, lambda: site.machines[0].holds(f"{SAID} | grep 'repair_mib.:77'")):
        raise Breach("the node did not take the rate")


def a_killed_node_is_started_again(site):
    site.do("pid=$(systemctl show benteng -P MainPID); kill -KILL $pid; while kill -0 $pid; do sleep 0.1; done")
    serves(site.machines[0])


def a_node_is_back_once_the_cause_has_passed(site):
    first, key = site.machines[0], "/etc/benteng/keys/root.key"
    # No node starts with a key that others may read.
    first.do(f"chmod 644 {key}; kill -KILL $(systemctl show benteng -P MainPID)")
    slowed = within(150, lambda: first.holds("journalctl -u benteng -o cat | grep '^restart 6 waits'"))
    first.do(f"chmod 600 {key}")
    if not slowed:
        first.do("systemctl reset-failed benteng; systemctl restart benteng")
    serves(first)
    if not slowed:
        raise Breach("systemd gave it up, or tried without a pause")


def a_drop_in_opens_low_ports(site):
    first = site.machines[0]
    doors = "".join(f'\\n{door} = "{first.address}:{port}"' for door, port in (("otlp", 443), ("syslog", 514), ("trap", 162)))
    first.do(f"sed -i 's/^rpc = .*/&{doors}/' {CONFIG}; systemctl restart benteng")
    refused = within(90, lambda: first.holds("journalctl -u benteng -o cat | grep 'listen on.*Permission denied'"))
    site.follow(first, "Ports below 1024")
    first.do("systemctl restart benteng")
    serves(first)
    first.do(f": </dev/tcp/{first.address}/443; : </dev/tcp/{first.address}/514; grep ':{162:04X} ' /proc/net/udp")
    # Later days are the plain unit's again.
    first.do(f"sed -i -E '/^(otlp|syslog|trap) = /d' {CONFIG}; rm /etc/systemd/system/benteng.service.d/ports.conf")
    first.do("systemctl daemon-reload; systemctl restart benteng")
    serves(first)
    if not refused:
        raise Breach("the unit allows them without it")


def a_new_release_is_installed(site):
    for machine in site.machines:
        site.whole()
        site.follow(machine, "A new release")
        serves(machine)
    site.reads()


def a_busy_node_is_heard_to_its_end(site):
    first = site.machines[0]
    site.bench("put", 1000)
    heard = first.holds(f"said=\"{SAID}\"; systemctl restart benteng; journalctl --sync; $said | grep 'node stops'")
    if not heard:
        raise Breach("the journal has dropped why it stopped")
    serves(first)


def the_machines_are_back_before_their_switch(site):
    for machine in site.machines:
        machine.halt()
        machine.plug(False)
    for machine in site.machines:
        machine.boot()
    # Longer than the quick restarts of a node that fails.
    time.sleep(45)
    for machine in site.machines:
        machine.plug(True)
    for machine in site.machines:
        serves(machine)
    site.whole()
    site.reads()


def root_recovers_the_last_node(site):
    first, *lost = site.machines
    for machine in lost:
        machine.halt()
    first.do("systemctl stop benteng")
    recover = f"benteng recover --config {CONFIG} --accept-loss"
    if advice := re.search(r"`(runuser .*? --)", first.attempt(recover).stderr):
        first.do(f"{advice[1]} {recover}")
    first.do("systemctl start benteng")
    serves(first)
    site.reads()


def systemd_keeps_the_passphrase(site):
    machine = site.machine()
    for heading in ("With a passphrase", "The first node"):
        site.follow(machine, heading, BENTENG_PASSPHRASE="benteng keraton buton di baubau")
    serves(machine)


DAYS = (
    the_sandbox_lets_a_node_work,
    commands_trust_whom_the_machine_trusts,
    prometheus_fills_the_dashboard,
    alerts_tell_of_a_lost_majority,
    the_runbooks_can_look,
    rates_are_reloaded,
    a_killed_node_is_started_again,
    a_node_is_back_once_the_cause_has_passed,
    a_drop_in_opens_low_ports,
    a_new_release_is_installed,
    a_busy_node_is_heard_to_its_end,
    the_machines_are_back_before_their_switch,
    root_recovers_the_last_node,
    systemd_keeps_the_passphrase,
)


def run(binary, folder, options, draw):
    breaches = []
    with contextlib.ExitStack() as ends:
        site = Site(binary, folder, ends)
        site.install()
        for day in DAYS:
            name = day.__name__.replace("_", " ")
            print(name, flush=True)
            # No day is to fail for the starts of the one before.
            site.do("systemctl reset-failed benteng")
            try:
                day(site)
            except Breach as breach:
                breaches.append(f"{name}: {breach}")
        breaches += [f"nobody follows \"{heading}\" of docs/install.md" for heading in site.unfollowed]
        return f"{len(BLOCKS)} blocks of docs/install.md, {len(DAYS)} days under systemd", breaches
