package opsapi

import (
	"context"
	"net/http"

	"glimpse/cmd/glimpse/config"
	"glimpse/cmd/glimpse/config/datadir"
	"glimpse/cmd/glimpse/ops/doctor"
)

// Settings is the effective configuration of a node.
type Settings struct {
	Running  bool             `json:"running"` // false: these would be the settings of the next start
	NodeID   string           `json:"node_id"`
	DataDir  string           `json:"data_dir"`
	File     string           `json:"file"`
	Settings []config.Setting `json:"settings"`
}

// NextSettings returns the settings with which a node would start.
func NextSettings(c config.Config) Settings {
	id, _ := datadir.ReadID(c.DataDir) // the user of the command may lack the right
	return Settings{NodeID: id, DataDir: c.DataDir, File: c.File, Settings: c.Effective(c)}
}

// BelongTo reports whether the node with these settings is that of a configuration, and not another one on the same port.
func (s Settings) BelongTo(c config.Config) bool {
	if id, _ := datadir.ReadID(c.DataDir); id != "" {
		return id == s.NodeID
	}
	return c.File == "" || c.File == s.File || c.DataDir == s.DataDir
}

// Settings returns the configuration that is in effect on the node.
func (c *Client) Settings(ctx context.Context) (s Settings, err error) {
	ctx, cancel := context.WithTimeout(ctx, doctor.ContactTime)
	defer cancel()
	return s, c.call(ctx, http.MethodPost, SettingsPath, struct{}{}, &s)
}
