site:
  server:
    - ["a:7003"]
    - ["a:7003"]
process:
  "a": "a"
host:
  "a": "127.254.0.4"
membership:
  # Version 0.0. Change it with mako-raft member.
  table: |
    019b4e2a188ddc043b49b8a97c169f0bd09b4e2a188ddc043b00000000000000000100020001000000000001610b3132
    372e3235342e302e345b1b000200000000000000016101000100016100000000b758c361
  shard_name: "shard1"
