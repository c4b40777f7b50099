-- +goose Up
CREATE TABLE IF NOT EXISTS glimpse_cache_zone_queue (
  image_id varchar(36) NOT NULL,
  zone varchar(255) COLLATE utf8mb3_bin NOT NULL,
  token varchar(32) COLLATE utf8mb3_bin NOT NULL,
  tries int NOT NULL,
  due bigint NOT NULL,
  added bigint NOT NULL,
  PRIMARY KEY (image_id, zone),
  KEY glimpse_cache_zone_queue_due (zone, due)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb3;
