-- +goose Up
CREATE TABLE IF NOT EXISTS glimpse_quota (
  project varchar(255) NOT NULL,
  checks bigint NOT NULL,
  PRIMARY KEY (project)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb3;

CREATE TABLE IF NOT EXISTS glimpse_reservation (
  token varchar(32) COLLATE utf8mb3_bin NOT NULL,
  project varchar(255) NOT NULL,
  bytes bigint NOT NULL,
  PRIMARY KEY (token),
  KEY glimpse_reservation_project (project)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb3;
