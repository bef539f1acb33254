CREATE TABLE orders (
    id bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
    item text NOT NULL,
    ordered_at timestamptz NOT NULL DEFAULT now(),
    shipped_at timestamptz
);

CREATE INDEX orders_to_ship ON orders (id) WHERE shipped_at IS NULL;

CREATE TABLE reports (
    made_at timestamptz NOT NULL DEFAULT now(),
    orders bigint NOT NULL
);
