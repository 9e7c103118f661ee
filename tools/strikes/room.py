"""A folder for a site, only where the site has room: a run that fails is kept, and leaves less for the next."""

import pathlib, shutil, tempfile

# Of its device, which a node leaves free (protocols O6).
RESERVE = 0.05
# With less free a node removes what was deleted without delay (O5).
UNHURRIED = 0.15
# What three nodes allocate before their first object, GiB.
EMPTY = 2.1


def new_folder(name, gib=0, left=RESERVE):
    """For three copies of `gib` GiB. Ends the run, with nothing made, unless the share `left` of the device stays free."""
    home = pathlib.Path(tempfile.gettempdir())
    device = shutil.disk_usage(home)
    free, reserve, needed = device.free / 2**30, left * device.total / 2**30, EMPTY + 3 * gib
    if free < needed + reserve:
        raise SystemExit(f"{name} needs {needed:.1f} GiB beside the {reserve:.1f} that must stay free, and {home} has {free:.1f}: "
                         f"remove what failed runs have kept ({home}/benteng-*), or set TMPDIR")
    return pathlib.Path(tempfile.mkdtemp(prefix=f"benteng-{name}."))
