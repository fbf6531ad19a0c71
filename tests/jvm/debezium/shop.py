"""The table `orders` of the journey from PostgreSQL to Spark: every common column type, and the statements that change
its rows and its columns."""

BEFORE_THE_SNAPSHOT = (
    "CREATE TYPE state AS ENUM ('open', 'paid')",
    """CREATE TABLE orders (
        id int PRIMARY KEY, small smallint, big bigint, ratio real, weight double precision, paid boolean,
        price numeric(10,2), amount numeric, wide numeric(50,4), fee money,
        note text, code varchar(8) DEFAULT 'none', letters char(3), state state, token uuid, address inet, extra jsonb,
        photo bytea, day date, clock time, clock_ms time(3), created timestamp, created_ms timestamp(3),
        shipped timestamptz, wait interval, sizes int[], tags text[], prices numeric(6,2)[], days date[],
        quantity int, rating int, obsolete text, "orderNo" int, _deleted boolean)""",
    r"""INSERT INTO orders VALUES (
        1, -32768, 9223372036854775807, 0.1, 0.1, true, 9.50, 1.5, 12345678901234567890.1234, 12.34,
        'Grüße, "世界"', 'A-1', 'ab', 'open', 'a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11', '127.0.0.1', '{"gift": true}',
        '\x00ff', '2026-02-28', '23:59:59.999999', '08:30:00.123', '2026-02-28 12:00:00.000001',
        '1969-12-31 23:59:59.999', '2026-02-28 12:00:00.5+02', '1 day 2 seconds', '{}', '{a,NULL}', '{1.10,-2.25}',
        '{1900-01-01}', 1, 4, 'old', 7, false)""",
    "INSERT INTO orders (id, price) VALUES (2, 100.00), (3, -0.01), (4, 4)",
)

STAGES = (
    (
        "INSERT INTO orders (id, amount, sizes, day) VALUES (5, 123456789.000000001, '{1,2}', '0001-01-01')",
        "UPDATE orders SET state = 'paid', code = NULL, amount = 1000 WHERE id = 2",
        "DELETE FROM orders WHERE id = 3",
        "UPDATE orders SET id = 6 WHERE id = 4",
    ),
    (
        "ALTER TABLE orders REPLICA IDENTITY FULL",
        "ALTER TABLE orders ADD COLUMN due date, DROP COLUMN obsolete",
        "ALTER TABLE orders ALTER quantity TYPE bigint, ALTER price TYPE numeric(14,2)",
        "ALTER TABLE orders ALTER rating TYPE numeric(3,1)",
        "INSERT INTO orders (id, due, quantity, price, rating) VALUES (3, '2027-01-01', 5000000000, 999999999.99, 4.5)",
        "UPDATE orders SET rating = 3, due = '2026-12-24' WHERE id = 5",
    ),
)
"""The statements that run while Debezium streams. The topic is exported before and after each stage."""

RECORDS = (4, 11, 13)
"""The number of records in the topic after the snapshot and after each stage. A deletion gives two records, and a
change of the key gives three."""
