-- +goose Up
CREATE TABLE IF NOT EXISTS glimpse_location_checksum (
  location_id bigint NOT NULL,
  checksum varchar(32) COLLATE utf8mb3_bin NOT NULL,
  PRIMARY KEY (location_id)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb3;
