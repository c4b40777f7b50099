-- +goose Up
CREATE TABLE IF NOT EXISTS glimpse_staged (
  token varchar(32) NOT NULL,
  content_key varchar(255) NOT NULL,
  info text NOT NULL,
  PRIMARY KEY (token)
);
CREATE INDEX IF NOT EXISTS glimpse_staged_key ON glimpse_staged (content_key);

CREATE TABLE IF NOT EXISTS glimpse_tasks (
  task_id varchar(36) NOT NULL,
  lease varchar(32) NOT NULL,
  lease_until bigint NOT NULL,
  node varchar(255) NOT NULL,
  staged varchar(32) NOT NULL,
  roles text NOT NULL,
  needs_token tinyint(1) NOT NULL,
  attempts int NOT NULL,
  PRIMARY KEY (task_id)
);
CREATE INDEX IF NOT EXISTS glimpse_tasks_lease ON glimpse_tasks (lease_until);
