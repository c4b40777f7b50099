package config

import (
	"slices"

	"glimpse/backends/file"
	"glimpse/backends/open"
	"glimpse/registry/base/advice"
)

// IsTemporary reports whether a store would keep images in one of TemporaryFolders.
func (c Config) IsTemporary(store open.Config) bool {
	f, ok := store.Driver.(*file.Driver)
	return ok && slices.ContainsFunc(f.Place().Folders, func(folder string) bool {
		return slices.ContainsFunc(c.TemporaryFolders, func(volume string) bool { return file.IsOnVolume(folder, volume) })
	})
}

// warnOfTemporaryStore describes a store that should get images and can't. Glance's configuration often has a further
// folder that nobody uses, which is no mistake.
func (c *Config) warnOfTemporaryStore(id string, store open.Config) {
	if (id == c.DefaultStore || len(store.Keep) > 0) && c.IsTemporary(store) {
		c.Warnings = append(c.Warnings, advice.Advice{
			Cause:  "the store " + id + " takes no uploads, because its folder is lost at the next restart",
			Remedy: "mount a persistent volume there. If the images may be lost, set temporary_folders: []",
		})
	}
}
