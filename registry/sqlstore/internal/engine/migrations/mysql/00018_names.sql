-- +goose Up
CREATE TABLE IF NOT EXISTS glimpse_names (
  token varchar(32) COLLATE utf8mb3_bin NOT NULL,
  locator text COLLATE utf8mb3_bin NOT NULL,
  identity varchar(255) COLLATE utf8mb3_bin NOT NULL,
  state varchar(10) NOT NULL,
  blocked_until bigint NOT NULL,
  PRIMARY KEY (token)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb3;
