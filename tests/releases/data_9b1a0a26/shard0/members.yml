site:
  server:
    - ["a:7002"]
    - ["a:7002"]
process:
  "a": "a"
host:
  "a": "127.254.0.4"
membership:
  # Version 0.0. Change it with mako-raft member.
  table: |
    016dc78dc7a1099c5f49b8a97c169f0bd06dc78dc7a1099c5f00000000000000000100020001000000000001610b3132
    372e3235342e302e345a1b0002000000000000000161010001000161000000007f6b2c3c
  shard_name: "shard0"
