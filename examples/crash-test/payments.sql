CREATE TABLE IF NOT EXISTS payments (order_id integer, cents integer);
CREATE TABLE IF NOT EXISTS seen (id integer PRIMARY KEY);
TRUNCATE payments, seen;
