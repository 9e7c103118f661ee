"""Some days of a small city, played through the real doors of three nodes, with kill -9 of one of them every two minutes.

Agents, gauges, agencies, 112, the disaster agency and a router send what they would in a week; there is a flood, and a cut line
whose rows come hours late. Meanwhile PyIceberg appends to a table that is fed, rows that have just come are changed, tables are
emptied and rolled back, and one request in twenty is sent again after its answer. In the end every node is asked for every
sum: each acknowledged row is there once. The seed fixes what is sent and who is struck, not how processes interleave.
"""

import argparse, os, random, shutil, sys, threading, time

from strikes.room import new_folder
from strikes.site import Site

from .doors import Doors
from .ledger import Ledger
from .senders import DAY, City
from .trouble import Trouble

FLOWS = "SELECT count(*), count(DISTINCT dst) FROM network.flows"


def play(deeds, began, pace, ended, failed):
    """Does each deed at its time."""
    try:
        for second, deed in deeds:
            if ended.wait(max(0.0, began + second / pace - time.monotonic())):
                return
            deed()
    except BaseException as e:
        failed.append(f"{type(e).__name__}: {e}")
        ended.set()
        raise


def main():
    parser = argparse.ArgumentParser(prog="tools/city-sim", description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--days", type=int, default=7, help="of the city")
    parser.add_argument("--minutes", type=float, default=30, help="in which they are played")
    parser.add_argument("--kill-every", type=float, default=120, help="seconds between two kills")
    parser.add_argument("--seed", type=int, default=random.randrange(1 << 32))
    parser.add_argument("--keep", action="store_true", help="keep the site's folder")
    options = parser.parse_args()
    target = os.environ.get("CARGO_TARGET_DIR") or os.path.expanduser("~/.cache/benteng/target")
    binary = os.environ.get("BENTENG_BINARY") or f"{target}/debug/benteng"
    folder = new_folder("city")
    print(f"{options.days} days in {options.minutes:g} minutes, seed {options.seed}, in {folder}", flush=True)
    site, breaches = Site(binary, folder), ["the days did not end"]
    try:
        doors, ledger = Doors(site, options.seed), Ledger()
        city = City(options.seed, options.days, doors, ledger)
        trouble = Trouble(site, doors, ledger, options, random.Random(options.seed))
        pace, failed = options.days * DAY / (options.minutes * 60), []
        senders = list(city.senders())
        began = time.monotonic()
        threads = [threading.Thread(target=play, args=(deeds, began, pace, site.ending, failed), name=name) for name, deeds in senders]
        for thread in threads:
            thread.start()
        trouble.start()
        while any(thread.is_alive() for thread in threads):
            for thread in threads:
                thread.join(60 / len(threads))
            print(f"{time.monotonic() - began:5.0f} s: {doors.requests} requests acknowledged, {trouble.kills} kills, "
                  f"{trouble.changes} changes", flush=True)
        trouble.stop()
        took = time.monotonic() - began
        site.ending.clear()
        ((flows, different),) = doors.rows(FLOWS)
        breaches = failed + trouble.breaches + ledger.verdict(doors)
        if flows != different or flows > ledger.datagrams["flows"]:
            breaches.append(f"{flows} flows are there, {different} of them different, of {ledger.datagrams['flows']} sent")
        rows = sum(rows for book in ledger.books.values() for rows, _ in book.values())
        delays = sorted(trouble.delays) or [0.0]
        at = lambda part: delays[min(len(delays) - 1, int(len(delays) * part))]
        print(f"{options.days} days in {took:.0f} s: {doors.requests} requests acknowledged, {doors.repeated} of them sent again; {rows} rows "
              f"accounted for; {flows} of {ledger.datagrams['flows']} flows came; {trouble.kills} kills, {trouble.changes} changes by others")
        print(f"SQL on another node saw a row {at(0.5):.2f} s (median), {at(0.99):.2f} s (p99), {delays[-1]:.2f} s (at most) after its "
              f"acknowledgement, {len(delays)} rows; {len(breaches)} breaches", flush=True)
        for breach in breaches[:50]:
            print(f"  BREACH {breach}", flush=True)
    finally:
        site.ending.set()
        site.stop()
        if options.keep or breaches:
            print(f"kept: {folder}")
        else:
            shutil.rmtree(folder, ignore_errors=True)
    sys.exit(bool(breaches))


main()
