-- +goose Up
CREATE TABLE IF NOT EXISTS glimpse_quota (
  project varchar(255) NOT NULL,
  checks bigint NOT NULL,
  PRIMARY KEY (project)
);

CREATE TABLE IF NOT EXISTS glimpse_reservation (
  token varchar(32) NOT NULL,
  project varchar(255) NOT NULL,
  bytes bigint NOT NULL,
  PRIMARY KEY (token)
);
CREATE INDEX IF NOT EXISTS glimpse_reservation_project ON glimpse_reservation (project);
