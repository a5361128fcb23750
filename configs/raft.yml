# Mode for Mako's last C++ tree, whose parser aborts on the key `cc` of the other mode files.
# That parser requires `batch` and `retry`; this library ignores both.
# Give it beside a file of sites: -f raft.yml -f raft6_shardidx0.yml -P PROCESS.
mode:
  ab: raft
  batch: false
  retry: 20
