-- +goose Up
CREATE TABLE IF NOT EXISTS glimpse_holds (
  image_id varchar(36) NOT NULL,
  host varchar(255) COLLATE utf8mb3_bin NOT NULL,
  expires bigint NOT NULL,
  PRIMARY KEY (image_id, host)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb3;
CREATE TABLE IF NOT EXISTS glimpse_read_orders (
  image_id varchar(36) NOT NULL,
  blocks mediumblob NOT NULL,
  PRIMARY KEY (image_id)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb3;
