"""Seeded SQL that looks for a result which depends on a replica's past."""

import random

TABLES = [
    "(id INTEGER PRIMARY KEY AUTOINCREMENT, a, b)",
    "(id INTEGER PRIMARY KEY, a UNIQUE ON CONFLICT {conflict}, b DEFAULT CURRENT_TIMESTAMP)",
    "(id, a, b, PRIMARY KEY (id, a)) WITHOUT ROWID",
    "(id INTEGER PRIMARY KEY, a REFERENCES {table} ON DELETE CASCADE, b)",
    "(id INTEGER PRIMARY KEY, a REFERENCES {table} DEFERRABLE INITIALLY DEFERRED, b)",
    "(id, a CHECK (a IS NOT 3), b DEFAULT ({value}))",
]
VALUES = [
    *(str(number) for number in range(1, 8)),
    *["NULL", "'text'", "x'ff00'", "0.1", "CAST(x'c0eda080' AS TEXT)", "zeroblob(9000)"],
    *["strftime('%J', 'now')", "last_insert_rowid()", "(SELECT count(*) FROM {table})"],
    *["(SELECT a FROM {table} WHERE a > 0 AND b > 0 LIMIT 1)", "(SELECT b FROM {table} LIMIT 1)"],
    "(SELECT sum(value) FROM json_each('[1, 2]'))",
]
RARE_VALUES = [
    *["random()", "changes()", "total_changes()", "sqlite_version()", "hex(randomblob(2))"],
    *["9223372036854775807", "9223372036854775806", "zeroblob(20000000)", "abs(-1 << 63)"],
    *["(SELECT slot FROM _raft)", "(SELECT count(*) FROM dbstat)", "fts3_tokenizer('simple')"],
    *["(SELECT count(*) FROM sqlite_stmt)", "(SELECT * FROM pragma_data_version)"],
    *["(SELECT sum(rootpage) FROM sqlite_schema)", "(SELECT count(*) FROM sqlite_temp_schema)"],
]
WRITES = [
    "INSERT INTO {table}(a, b) VALUES ({value}, {value}), ({value}, {value})",
    "INSERT OR {conflict} INTO {table}(id, a) VALUES ({value}, {value})",
    "INSERT INTO {table}(a, b) SELECT b, a FROM {table} LIMIT 20",
    "UPDATE OR {conflict} {table} SET a = {value} WHERE b IS NOT {value}",
    "DELETE FROM {table} WHERE a IS {value}",
]
OTHERS = [
    "CREATE INDEX i{number} ON {table}(a)",
    "CREATE INDEX i{number} ON {table}(b, a)",
    "CREATE TRIGGER r{number} AFTER {event} ON {table} BEGIN {write}; END",
    (
        "CREATE TRIGGER r{number} BEFORE {event} ON {table} WHEN {value} = 2 "
        "BEGIN SELECT RAISE(ROLLBACK, 'no'); END"
    ),
    "CREATE VIEW v{number} AS SELECT {value} FROM {table}",
    "CREATE VIRTUAL TABLE f{number} USING fts5(a)",
    "CREATE VIRTUAL TABLE f{number} USING rtree(id, a, b)",
    "CREATE TABLE IF NOT EXISTS copy(slot, id); INSERT INTO copy SELECT * FROM _raft",
    "ALTER TABLE {table} ADD c{number} DEFAULT 1",
    "ALTER TABLE {table} RENAME TO {table}",
    *["DROP TRIGGER r{number}", "DROP INDEX i{number}", "DROP VIEW v{number}"],
    "DROP TABLE {table}; {create}",
    *["ANALYZE", "ANALYZE {table}", "REINDEX", "DELETE FROM sqlite_stat1"],
    "UPDATE sqlite_stat1 SET stat = '1000 1000'",
    "UPDATE sqlite_sequence SET seq = {value}",
    *["SELECT * FROM v{number}", "SELECT * FROM sqlite_schema", "SELECT * FROM json_tree('[1]')"],
    *["SELECT * FROM {table} WHERE a > 0 AND b > 0", "EXPLAIN SELECT 1", "PRAGMA foreign_keys = 0"],
    "INSERT INTO {table}(a) VALUES ({value}) RETURNING *",
]


def random_sql(seed: int, count: int) -> list[str]:
    generator = random.Random(seed)
    choices = {
        "table": ["t0", "t1", "t2", "t3"],
        "number": ["0", "1", "2", "3", "4", "5"],
        "conflict": ["ABORT", "FAIL", "IGNORE", "REPLACE", "ROLLBACK"],
        "event": ["INSERT", "UPDATE", "DELETE"],
        "value": VALUES * 12 + RARE_VALUES,
        "write": WRITES,
        "create": ["CREATE TABLE IF NOT EXISTS {table}" + columns for columns in TABLES],
    }

    def expand(template: str) -> str:
        while "{" in template:
            before, rest = template.split("{", 1)
            name, after = rest.split("}", 1)
            template = before + generator.choice(choices[name]) + after
        return template

    def statement() -> str:
        return generator.choice(generator.choices([WRITES, OTHERS, ["{create}"]], [5, 4, 1])[0])

    lines = ["{create}"] * 10
    while len(lines) < count:
        lines.append("; ".join(statement() for _ in range(generator.choice([1, 1, 1, 2, 3]))))
    return [expand(line) for line in lines]
