-- +goose Up
CREATE TABLE IF NOT EXISTS glimpse_location_identity (
  location_id bigint NOT NULL,
  identity varchar(32) NOT NULL,
  PRIMARY KEY (location_id)
);
