"""snapshots.py PLACE DIRECTORY LOCATION compares every snapshot that a table has had with a ledger.

The store PLACE is in DIRECTORY. The ledger is JSON on standard input: {PARTITION: {OFFSET: VALUE}}, with all committed
records. The table has the mode text. A sweep deletes old versions after an hour, so later only the rest is compared.
"""

import bisect
import collections
import functools
import itertools
import json
import sys
from pathlib import Path

import pyarrow.parquet
from pyiceberg.avro.file import AvroFile
from pyiceberg.io.pyarrow import PyArrowFileIO
from pyiceberg.manifest import read_manifest_list

place, directory, location = sys.argv[1:]


def local(url):
    return url.replace(place, directory, 1)


class LocalIO(PyArrowFileIO):
    def new_input(self, location):
        return super().new_input(local(location))


io = LocalIO()


def digest(offset, value):
    """A sum of digests differs if a row is missing, doubled or changed."""
    return (1 << 80) + hash(f"{offset} {value}") % (1 << 60)


offsets, sums = {}, {}
for partition, records in json.load(sys.stdin).items():
    offsets[partition] = sorted(map(int, records))
    sums[partition] = [0, *itertools.accumulate(digest(o, records[str(o)]) for o in offsets[partition])]


@functools.cache
def sum_file(url):
    total = collections.Counter()
    for row in pyarrow.parquet.read_table(local(url), use_threads=False).to_pylist():
        total[str(row["_kafka"]["partition"])] += digest(row["_kafka"]["offset"], row["value"])
    return total


manifests = {}


def sum_manifest(manifest):
    if manifest.manifest_path not in manifests:
        files = [entry.data_file.file_path for entry in manifest.fetch_manifest_entry(io)]
        manifests[manifest.manifest_path] = sum(map(sum_file, files), collections.Counter())
    return manifests[manifest.manifest_path]


# Only the winner of a commit writes vN. If it dies first, the next version still has its snapshot.
snapshots = {}
for file in Path(local(location), "metadata").glob("v*.metadata.json"):
    for s in json.loads(file.read_text())["snapshots"]:
        assert snapshots.setdefault(s["sequence-number"], s) == s, f"two snapshots have the number {s['sequence-number']}"
assert sorted(snapshots) == list(range(min(snapshots), max(snapshots) + 1)) or min(snapshots) > 1, "a snapshot is missing"

before, merges = {}, 0
for number, s in sorted(snapshots.items()):
    file = io.new_input(s["manifest-list"])
    with AvroFile(file) as avro:
        ends = json.loads(avro.header.meta["moldau.ends"])
    assert all(ends[p] >= end for p, end in before.items()), f"snapshot {number}: the ends fall from {before} to {ends}"
    got = sum(map(sum_manifest, read_manifest_list(file)), collections.Counter())
    want = +collections.Counter({p: sums[p][bisect.bisect_left(offsets[p], end)] for p, end in ends.items()})
    assert got == want, f"snapshot {number} with the ends {ends} differs from the ledger; it has {[n >> 80 for n in got.values()]} rows"
    before, merges = ends, merges + ("deleted-data-files" in s["summary"])

assert got == +collections.Counter({p: sums[p][-1] for p in sums}), "the last snapshot lacks records"
print(f"{len(snapshots)} snapshots equal the ledger of {sum(map(len, offsets.values()))} records; {merges} of them are merges of files")
