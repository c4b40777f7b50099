-- +goose Up
CREATE TABLE IF NOT EXISTS glimpse_keep_rules (
  store varchar(64) COLLATE utf8mb3_bin NOT NULL,
  node varchar(36) COLLATE utf8mb3_bin NOT NULL,
  zone varchar(255) COLLATE utf8mb3_bin NOT NULL,
  rules mediumblob NOT NULL,
  recorded bigint NOT NULL,
  PRIMARY KEY (store, node)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb3;

CREATE TABLE IF NOT EXISTS glimpse_keep_copies (
  image_id varchar(36) NOT NULL,
  store varchar(64) COLLATE utf8mb3_bin NOT NULL,
  image_created bigint NOT NULL,
  PRIMARY KEY (image_id, store)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb3;

CREATE TABLE IF NOT EXISTS glimpse_keep_state (
  id int NOT NULL,
  state mediumtext COLLATE utf8mb3_bin NOT NULL,
  PRIMARY KEY (id)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb3;

CREATE TABLE IF NOT EXISTS glimpse_keep_rates (
  site varchar(255) COLLATE utf8mb3_bin NOT NULL,
  booked_until bigint NOT NULL,
  PRIMARY KEY (site)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb3;
