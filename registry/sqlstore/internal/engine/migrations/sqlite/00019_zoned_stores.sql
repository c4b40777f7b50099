-- +goose Up
CREATE TABLE IF NOT EXISTS glimpse_zoned_stores (
  node varchar(36) NOT NULL,
  store varchar(255) NOT NULL,
  node_name varchar(255) NOT NULL,
  epoch bigint NOT NULL,
  zone varchar(255) NOT NULL,
  in_zone int NOT NULL,
  description text NOT NULL,
  recorded bigint NOT NULL,
  PRIMARY KEY (node, store)
);
