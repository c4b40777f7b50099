-- +goose Up
CREATE TABLE IF NOT EXISTS glimpse_zoned_stores (
  node varchar(36) COLLATE utf8mb3_bin NOT NULL,
  store varchar(255) COLLATE utf8mb3_bin NOT NULL,
  node_name varchar(255) NOT NULL,
  epoch bigint NOT NULL,
  zone varchar(255) COLLATE utf8mb3_bin NOT NULL,
  in_zone int NOT NULL,
  description mediumtext COLLATE utf8mb3_bin NOT NULL,
  recorded bigint NOT NULL,
  PRIMARY KEY (node, store)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb3;
