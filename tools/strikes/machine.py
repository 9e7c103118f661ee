"""A fresh Debian system that boots its own systemd, in a container on a private network. Source: systemd-nspawn(1)."""

import os, pathlib, platform, shutil, subprocess, time

from .cluster import run

CACHE = pathlib.Path(os.environ.get("BENTENG_CACHE") or os.path.expanduser("~/.cache/benteng"))
PACKAGES = "systemd,dbus,procps,prometheus,jq"


def image():
    """The files of such a system, fetched once. Of this machine's release, whose libraries the binary is linked with."""
    if not all(map(shutil.which, ("debootstrap", "systemd-nspawn"))):
        raise SystemExit("systems are made by debootstrap and booted by systemd-nspawn: apt install debootstrap systemd-container")
    release = platform.freedesktop_os_release()["VERSION_CODENAME"]
    whole = CACHE / "tools" / f"debian-{release}"
    if not whole.exists():
        print(f"fetching Debian {release} into {whole} (once, some minutes)", flush=True)
        part = whole.with_suffix(".part")
        run("rm", "-rf", "--one-file-system", part)
        run("debootstrap", "--variant=minbase", f"--include={PACKAGES}", release, part, timeout=1800)
        # Debian starts what it installs, and one machine needs it.
        run("systemctl", f"--root={part}", "disable", "prometheus")
        part.rename(whole)
    return whole


def within(seconds, done):
    """Whether `done()` comes true."""
    until = time.monotonic() + seconds
    while not done():
        if time.monotonic() > until:
            return False
        time.sleep(0.3)
    return True


class Machine:
    """One of them, not yet booted. `root`: its files."""

    def __init__(self, files, folder, network, number):
        self.name, self.address = f"node-{number}", network.add(number)
        self.root, self.namespace, self.container = folder / self.name, network.names[number], None
        run("cp", "-a", files, self.root, timeout=600)
        (self.root / "etc/hostname").write_text(self.name)
        (self.root / "etc/machine-id").write_text(os.urandom(16).hex() + "\n")
        (self.root / "etc/hosts").write_text("".join(f"{network.address(n)} node-{n}\n" for n in range(1, 10)))
        # Each systemd takes all processes below its control group for its own.
        mounts = run("findmnt", "--noheadings", "--raw", "--types", "cgroup,cgroup2", "--output", "TARGET,FSTYPE,OPTIONS")
        self.groups = [pathlib.Path(line.split()[0], self.namespace) for line in mounts.splitlines()
                       if " cgroup2 " in line or "name=systemd" in line]

    def boot(self):
        def enter():
            for group in self.groups:
                group.mkdir(exist_ok=True)
                (group / "cgroup.procs").write_text("0")

        with open(self.root.with_suffix(".log"), "ab") as log:
            self.container = subprocess.Popen(
                ["systemd-nspawn", "--boot", "--register=no", "--keep-unit", "--link-journal=no", "--resolv-conf=off",
                 f"--directory={self.root}", f"--network-namespace-path=/var/run/netns/{self.namespace}"],
                stdin=subprocess.DEVNULL, stdout=log, stderr=log, preexec_fn=enter)
        if not within(90, lambda: self.init() and self.holds("systemctl is-active multi-user.target")):
            raise SystemExit(f"{self.name} did not boot: see {log.name}")

    def init(self):
        """The pid of its systemd; empty while there is none."""
        return subprocess.getoutput(f"pgrep --exact --parent {self.container.pid} systemd")

    def attempt(self, script, **env):
        """Runs a script there, as root in its home."""
        return subprocess.run(["nsenter", "--all", "--target", self.init(), "bash", "-euc", f"cd /root\n{script}"], text=True,
                              env={"PATH": "/usr/sbin:/usr/bin", **env}, capture_output=True, stdin=subprocess.DEVNULL, timeout=300)

    def holds(self, script, **env):
        return self.attempt(script, **env).returncode == 0

    def do(self, script, **env):
        """What the script prints; gives up the whole run if it fails."""
        done = self.attempt(script, **env)
        if done.returncode:
            raise SystemExit(f"{self.name}: exit {done.returncode} of\n{script}\n{done.stdout}{done.stderr}")
        return done.stdout

    def plug(self, is_in):
        """Gives it its address, or takes that away."""
        run("ip", "-netns", self.namespace, "addr", "add" if is_in else "del", f"{self.address}/24", "dev", "eth")

    def halt(self):
        """Ends all its processes at once. What they have written stays: `cuts` is the strike that loses some."""
        if self.container and self.container.poll() is None:
            run("kill", "-KILL", self.init() or str(self.container.pid))
            self.container.wait(60)
        for group in self.groups:
            for below, _, _ in os.walk(group, topdown=False):
                os.rmdir(below)
