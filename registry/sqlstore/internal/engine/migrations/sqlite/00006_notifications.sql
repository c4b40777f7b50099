-- +goose Up
CREATE TABLE IF NOT EXISTS glimpse_events (
  id integer PRIMARY KEY AUTOINCREMENT,
  target varchar(32) NOT NULL,
  event_id varchar(36) NOT NULL,
  event_type varchar(64) NOT NULL,
  priority varchar(16) NOT NULL,
  subject varchar(255) NOT NULL,
  occurred bigint NOT NULL,
  payload blob NOT NULL
);
CREATE INDEX IF NOT EXISTS glimpse_events_target ON glimpse_events (target, id);

CREATE TABLE IF NOT EXISTS glimpse_event_target (
  target varchar(32) NOT NULL,
  node varchar(255) NOT NULL,
  claimed_until bigint NOT NULL,
  PRIMARY KEY (target)
);
