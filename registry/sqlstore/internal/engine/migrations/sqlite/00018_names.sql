-- +goose Up
CREATE TABLE IF NOT EXISTS glimpse_names (
  token varchar(32) NOT NULL,
  locator text NOT NULL,
  identity varchar(255) NOT NULL,
  state varchar(10) NOT NULL,
  blocked_until bigint NOT NULL,
  PRIMARY KEY (token)
);
