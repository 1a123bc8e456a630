CREATE TABLE orders (id serial PRIMARY KEY, ref text NOT NULL UNIQUE, created_at timestamptz NOT NULL DEFAULT now());
CREATE TABLE outbox (id serial PRIMARY KEY, event text NOT NULL);
