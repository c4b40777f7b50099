-- +goose Up
CREATE TABLE IF NOT EXISTS glimpse_location_audits (
  location_id bigint NOT NULL,
  audited bigint NOT NULL,
  damaged tinyint(1) NOT NULL DEFAULT 0,
  token varchar(32) NOT NULL DEFAULT '',
  claimed_until bigint NOT NULL DEFAULT 0,
  PRIMARY KEY (location_id)
);
CREATE INDEX IF NOT EXISTS glimpse_location_audits_audited ON glimpse_location_audits (audited, location_id);
