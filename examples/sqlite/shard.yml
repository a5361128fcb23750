# Three replicas of the SQLite example on one machine. See docs/own-files.md.
site:
  server: [["s1:17401", "s2:17402", "s3:17403"]]
process: {s1: a, s2: b, s3: c}
host: {a: 127.0.0.1, b: 127.0.0.1, c: 127.0.0.1}
raft:
  shard_name: sqlite-example
