-- +goose Up
CREATE TABLE IF NOT EXISTS glimpse_holds (
  image_id varchar(36) NOT NULL,
  host varchar(255) NOT NULL,
  expires bigint NOT NULL,
  PRIMARY KEY (image_id, host)
);
CREATE TABLE IF NOT EXISTS glimpse_read_orders (
  image_id varchar(36) NOT NULL,
  blocks blob NOT NULL,
  PRIMARY KEY (image_id)
);
