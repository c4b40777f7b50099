-- +goose Up
CREATE TABLE IF NOT EXISTS glimpse_location_audits (
  location_id bigint NOT NULL,
  audited bigint NOT NULL,
  damaged tinyint(1) NOT NULL DEFAULT 0,
  token varchar(32) COLLATE utf8mb3_bin NOT NULL DEFAULT '',
  claimed_until bigint NOT NULL DEFAULT 0,
  PRIMARY KEY (location_id),
  KEY glimpse_location_audits_audited (audited, location_id)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb3;
