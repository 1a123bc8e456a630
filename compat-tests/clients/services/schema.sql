-- The tables of all services that use PostgreSQL. Each run begins with this file.
DROP SCHEMA public CASCADE;
CREATE SCHEMA public;
CREATE TABLE seen (id integer PRIMARY KEY);
CREATE TABLE payments (id serial PRIMARY KEY, order_id integer, cents integer);
CREATE TABLE invoices (order_id integer PRIMARY KEY, cents integer);
CREATE TABLE orders (id serial PRIMARY KEY, ref text, token uuid DEFAULT gen_random_uuid(), created_at timestamptz DEFAULT now());
CREATE TABLE outbox (id serial PRIMARY KEY, event text, leased_until timestamptz DEFAULT '-infinity', is_parked boolean DEFAULT false);
CREATE TABLE totals (name text PRIMARY KEY, cents integer);
CREATE TABLE positions (partition integer PRIMARY KEY, next_offset bigint);
CREATE TABLE jobs (order_id integer PRIMARY KEY, cents integer, leased_until timestamptz DEFAULT '-infinity', is_done boolean DEFAULT false);
