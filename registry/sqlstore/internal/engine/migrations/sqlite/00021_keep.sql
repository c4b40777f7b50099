-- +goose Up
CREATE TABLE IF NOT EXISTS glimpse_keep_rules (
  store varchar(64) NOT NULL,
  node varchar(36) NOT NULL,
  zone varchar(255) NOT NULL,
  rules blob NOT NULL,
  recorded bigint NOT NULL,
  PRIMARY KEY (store, node)
);

CREATE TABLE IF NOT EXISTS glimpse_keep_copies (
  image_id varchar(36) NOT NULL,
  store varchar(64) NOT NULL,
  image_created bigint NOT NULL,
  PRIMARY KEY (image_id, store)
);

CREATE TABLE IF NOT EXISTS glimpse_keep_state (
  id int NOT NULL,
  state text NOT NULL,
  PRIMARY KEY (id)
);

CREATE TABLE IF NOT EXISTS glimpse_keep_rates (
  site varchar(255) NOT NULL,
  booked_until bigint NOT NULL,
  PRIMARY KEY (site)
);
