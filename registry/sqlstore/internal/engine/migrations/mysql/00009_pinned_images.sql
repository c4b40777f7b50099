-- +goose Up
CREATE TABLE IF NOT EXISTS glimpse_pinned_images (
  image_id varchar(36) NOT NULL,
  added bigint NOT NULL,
  PRIMARY KEY (image_id)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb3;
