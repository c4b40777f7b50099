-- +goose Up
CREATE TABLE IF NOT EXISTS glimpse_calls (
  id varchar(32) NOT NULL,
  run varchar(32) NOT NULL,
  disposal int NOT NULL,
  began bigint NOT NULL,
  PRIMARY KEY (id)
);
