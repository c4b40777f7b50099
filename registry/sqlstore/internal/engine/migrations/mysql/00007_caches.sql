-- +goose Up
CREATE TABLE IF NOT EXISTS glimpse_cache_queue (
  image_id varchar(36) NOT NULL,
  token varchar(32) COLLATE utf8mb3_bin NOT NULL,
  tries int NOT NULL,
  due bigint NOT NULL,
  added bigint NOT NULL,
  PRIMARY KEY (image_id),
  KEY glimpse_cache_queue_due (due)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb3;

CREATE TABLE IF NOT EXISTS glimpse_cached_objects (
  object_key varchar(255) COLLATE utf8mb3_bin NOT NULL,
  node varchar(36) COLLATE utf8mb3_bin NOT NULL,
  image_id varchar(36) NOT NULL,
  size bigint NOT NULL,
  extents blob NOT NULL,
  extent_count int NOT NULL,
  hits bigint NOT NULL,
  last_read bigint NOT NULL,
  cached_at bigint NOT NULL,
  PRIMARY KEY (object_key, node, image_id),
  KEY glimpse_cached_objects_node (node),
  KEY glimpse_cached_objects_image (image_id)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb3;

CREATE TABLE IF NOT EXISTS glimpse_caching_nodes (
  node varchar(36) COLLATE utf8mb3_bin NOT NULL,
  api varchar(255) NOT NULL,
  removals bigint NOT NULL,
  expires bigint NOT NULL,
  PRIMARY KEY (node)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb3;

CREATE TABLE IF NOT EXISTS glimpse_cache_removals (
  id bigint NOT NULL,
  image_id varchar(36) NOT NULL,
  requested bigint NOT NULL,
  PRIMARY KEY (id)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb3;

CREATE TABLE IF NOT EXISTS glimpse_cache_counters (
  name varchar(32) NOT NULL,
  value bigint NOT NULL,
  PRIMARY KEY (name)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb3;
INSERT IGNORE INTO glimpse_cache_counters (name, value) VALUES ('removals', 0), ('reports', 0);
