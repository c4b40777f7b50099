-- +goose Up
CREATE TABLE IF NOT EXISTS glimpse_cache_queue (
  image_id varchar(36) NOT NULL,
  token varchar(32) NOT NULL,
  tries int NOT NULL,
  due bigint NOT NULL,
  added bigint NOT NULL,
  PRIMARY KEY (image_id)
);
CREATE INDEX IF NOT EXISTS glimpse_cache_queue_due ON glimpse_cache_queue (due);

CREATE TABLE IF NOT EXISTS glimpse_cached_objects (
  object_key varchar(255) NOT NULL,
  node varchar(36) NOT NULL,
  image_id varchar(36) NOT NULL,
  size bigint NOT NULL,
  extents blob NOT NULL,
  extent_count int NOT NULL,
  hits bigint NOT NULL,
  last_read bigint NOT NULL,
  cached_at bigint NOT NULL,
  PRIMARY KEY (object_key, node, image_id)
);
CREATE INDEX IF NOT EXISTS glimpse_cached_objects_node ON glimpse_cached_objects (node);
CREATE INDEX IF NOT EXISTS glimpse_cached_objects_image ON glimpse_cached_objects (image_id);

CREATE TABLE IF NOT EXISTS glimpse_caching_nodes (
  node varchar(36) NOT NULL,
  api varchar(255) NOT NULL,
  removals bigint NOT NULL,
  expires bigint NOT NULL,
  PRIMARY KEY (node)
);

CREATE TABLE IF NOT EXISTS glimpse_cache_removals (
  id bigint NOT NULL,
  image_id varchar(36) NOT NULL,
  requested bigint NOT NULL,
  PRIMARY KEY (id)
);

CREATE TABLE IF NOT EXISTS glimpse_cache_counters (
  name varchar(32) NOT NULL,
  value bigint NOT NULL,
  PRIMARY KEY (name)
);
INSERT OR IGNORE INTO glimpse_cache_counters (name, value) VALUES ('removals', 0), ('reports', 0);
