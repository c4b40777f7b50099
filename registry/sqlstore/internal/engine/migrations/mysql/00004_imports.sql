-- +goose Up
CREATE TABLE IF NOT EXISTS glimpse_staged (
  token varchar(32) COLLATE utf8mb3_bin NOT NULL,
  content_key varchar(255) COLLATE utf8mb3_bin NOT NULL,
  info text COLLATE utf8mb3_bin NOT NULL,
  PRIMARY KEY (token),
  KEY glimpse_staged_key (content_key)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb3;

CREATE TABLE IF NOT EXISTS glimpse_tasks (
  task_id varchar(36) NOT NULL,
  lease varchar(32) COLLATE utf8mb3_bin NOT NULL,
  lease_until bigint NOT NULL,
  node varchar(255) COLLATE utf8mb3_bin NOT NULL,
  staged varchar(32) COLLATE utf8mb3_bin NOT NULL,
  roles text NOT NULL,
  needs_token tinyint(1) NOT NULL,
  attempts int NOT NULL,
  PRIMARY KEY (task_id),
  KEY glimpse_tasks_lease (lease_until)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb3;
