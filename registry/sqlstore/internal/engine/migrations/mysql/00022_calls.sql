-- +goose Up
CREATE TABLE IF NOT EXISTS glimpse_calls (
  id varchar(32) COLLATE utf8mb3_bin NOT NULL,
  run varchar(32) COLLATE utf8mb3_bin NOT NULL,
  disposal int NOT NULL,
  began bigint NOT NULL,
  PRIMARY KEY (id)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb3;
