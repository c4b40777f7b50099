-- +goose Up
CREATE TABLE IF NOT EXISTS glimpse_copy_jobs (
  image_id varchar(36) NOT NULL,
  store varchar(255) COLLATE utf8mb3_bin NOT NULL,
  state varchar(10) NOT NULL,
  task_id varchar(36) NOT NULL,
  project varchar(255) NOT NULL,
  node varchar(255) COLLATE utf8mb3_bin NOT NULL,
  lease varchar(32) COLLATE utf8mb3_bin NOT NULL,
  due bigint NOT NULL,
  attempts int NOT NULL,
  copied bigint NOT NULL,
  stalled bigint NOT NULL,
  failure text NOT NULL,
  location_id bigint NOT NULL,
  PRIMARY KEY (image_id, store),
  KEY glimpse_copy_jobs_due (state, store, due)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb3;
