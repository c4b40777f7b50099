package datadir

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"glimpse/cmd/glimpse/config"
)

// trialFile names the database with which the node last ran as a trial. The setting can come from the command line or the
// environment of the service, where other commands don't see it.
const trialFile = "trial-database"

// NameDatabase returns the address of the node's database or Image service, without the login.
func NameDatabase(c config.Config) string {
	if c.Registry.Upstream != "" {
		return c.Registry.Upstream
	}
	address := c.Registry.URL.Reveal()
	//mutate:replace cmd/glimpse/commands.TestNameOfDatabaseHasNoLogin strings.LastIndexByte(address, '@')+1 => 0
	address, _, _ = strings.Cut(address[strings.LastIndexByte(address, '@')+1:], "?")
	return address
}

// MarkTrial records in data_dir whether this start is a trial.
func MarkTrial(c config.Config) error {
	file := filepath.Join(c.DataDir, trialFile)
	if c.Trial && !RanAsTrial(c) {
		return WriteNodeFile(file, []byte(NameDatabase(c)), 0o640)
	}
	if _, err := os.Stat(file); c.Trial || errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return os.Remove(file)
}

// RanAsTrial reports whether the last start in this data_dir was a trial with this database.
func RanAsTrial(c config.Config) bool {
	name, err := os.ReadFile(filepath.Join(c.DataDir, trialFile))
	return err == nil && string(name) == NameDatabase(c)
}
