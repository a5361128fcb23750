site:
  server:
    - ["a:7001"]
    - ["a:7001"]
process:
  "a": "a"
host:
  "a": "127.254.0.4"
membership:
  # Version 0.0. Change it with mako-raft member.
  table: |
    01bbdfc6d07c6cb60249b8a97c169f0bd0bbdfc6d07c6cb60200000000000000000100020001000000000001610b3132
    372e3235342e302e34591b000200000000000000016101000100016100000000509af3ba
  shard_name: "single"
