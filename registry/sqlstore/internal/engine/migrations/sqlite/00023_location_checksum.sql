-- +goose Up
CREATE TABLE IF NOT EXISTS glimpse_location_checksum (
  location_id bigint NOT NULL,
  checksum varchar(32) NOT NULL,
  PRIMARY KEY (location_id)
);
