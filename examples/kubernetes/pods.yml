# Every pod that the shard may ever have, for `mako-raft certs`. No replica reads this file.
site:
  server:
    - ["db-0:7000", "db-1:7000", "db-2:7000", "db-3:7000", "db-4:7000", "db-5:7000", "db-6:7000"]
host:
  db-0: db-0.db
  db-1: db-1.db
  db-2: db-2.db
  db-3: db-3.db
  db-4: db-4.db
  db-5: db-5.db
  db-6: db-6.db
