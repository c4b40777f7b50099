-- +goose Up
CREATE TABLE IF NOT EXISTS glimpse_services (
  name varchar(64) NOT NULL,
  fence bigint NOT NULL DEFAULT 0,
  used bigint NOT NULL DEFAULT 0,
  node varchar(255) NOT NULL DEFAULT '',
  lease_until bigint NOT NULL DEFAULT 0,
  paused tinyint(1) NOT NULL DEFAULT 0,
  due bigint NOT NULL DEFAULT 0,
  ended bigint NOT NULL DEFAULT 0,
  took bigint NOT NULL DEFAULT 0,
  seen bigint NOT NULL DEFAULT 0,
  done bigint NOT NULL DEFAULT 0,
  kept bigint NOT NULL DEFAULT 0,
  error varchar(1000) NOT NULL DEFAULT '',
  PRIMARY KEY (name)
);
