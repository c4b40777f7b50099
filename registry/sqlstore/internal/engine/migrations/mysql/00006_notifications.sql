-- +goose Up
CREATE TABLE IF NOT EXISTS glimpse_events (
  id bigint NOT NULL AUTO_INCREMENT,
  target varchar(32) NOT NULL,
  event_id varchar(36) NOT NULL,
  event_type varchar(64) NOT NULL,
  priority varchar(16) NOT NULL,
  subject varchar(255) NOT NULL,
  occurred bigint NOT NULL,
  payload longblob NOT NULL,
  PRIMARY KEY (id),
  KEY glimpse_events_target (target, id)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb3;

CREATE TABLE IF NOT EXISTS glimpse_event_target (
  target varchar(32) NOT NULL,
  node varchar(255) COLLATE utf8mb3_bin NOT NULL,
  claimed_until bigint NOT NULL,
  PRIMARY KEY (target)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb3;
