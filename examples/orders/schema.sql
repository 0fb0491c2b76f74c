CREATE TABLE orders (id text PRIMARY KEY, cents bigint NOT NULL CHECK (cents > 0));
CREATE TABLE payments (order_id text PRIMARY KEY);
CREATE TABLE account (cents bigint NOT NULL);
INSERT INTO account VALUES (5000);
