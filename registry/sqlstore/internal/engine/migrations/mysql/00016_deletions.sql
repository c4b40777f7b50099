-- +goose Up
CREATE TABLE IF NOT EXISTS glimpse_kept_objects (
  token varchar(32) NOT NULL,
  expired tinyint(1) NOT NULL DEFAULT 0,
  complete_since bigint NOT NULL DEFAULT 0,
  unused_since bigint NOT NULL DEFAULT 0,
  unused_seen bigint NOT NULL DEFAULT 0,
  PRIMARY KEY (token)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb3;
CREATE TABLE IF NOT EXISTS glimpse_members (
  node varchar(64) NOT NULL,
  confirmed tinyint(1) NOT NULL,
  since bigint NOT NULL,
  PRIMARY KEY (node)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb3;
