-- +goose Up
CREATE TABLE IF NOT EXISTS glimpse_cache_zone_queue (
  image_id varchar(36) NOT NULL,
  zone varchar(255) NOT NULL,
  token varchar(32) NOT NULL,
  tries int NOT NULL,
  due bigint NOT NULL,
  added bigint NOT NULL,
  PRIMARY KEY (image_id, zone)
);
CREATE INDEX IF NOT EXISTS glimpse_cache_zone_queue_due ON glimpse_cache_zone_queue (zone, due);
