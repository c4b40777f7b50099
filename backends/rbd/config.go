package rbd

import (
	"cmp"
	"errors"
	"fmt"
	"time"

	"glimpse/registry/base/settings"
)

// Config configures the store. Its fields are keys of the configuration.
type Config struct {
	// Ceph's configuration, which names the monitors and the keyring; "": the default path of Ceph
	Conf string `yaml:"conf" is:"file" example:"/etc/ceph/ceph.conf"`
	Pool string `yaml:"pool" default:"images"` // the pool for the images
	User string `yaml:"user" example:"glance"` // the cephx user without "client."; "": the user in conf
	// object size of new images, from 4KiB to 32MiB; rounded down to a power of two
	ChunkSize        settings.Size `yaml:"chunk_size" default:"8MiB" rare:"true"`
	ThinProvisioning bool          `yaml:"thin_provisioning" rare:"true"` // true: zeros are not written, and take no space
	// time limit for the first contact with Ceph; at least 1s
	ConnectTimeout time.Duration `yaml:"connect_timeout" default:"5s" rare:"true"`
	// time limit for each request to Ceph; at least 1s
	OpTimeout time.Duration `yaml:"op_timeout" default:"30s" rare:"true"`

	Limited bool `yaml:"-"` // a read sends one request at a time
}

// The RADOS objects of an image have 2^12 to 2^25 bytes.
const (
	minOrder = 12
	maxOrder = 25
)

// Check adds the defaults and returns an error for invalid values.
func (c Config) Check() (Config, error) {
	c.Pool = cmp.Or(c.Pool, "images")
	c.ChunkSize = cmp.Or(c.ChunkSize, 8<<20)
	c.ConnectTimeout = cmp.Or(c.ConnectTimeout, 5*time.Second)
	c.OpTimeout = cmp.Or(c.OpTimeout, 30*time.Second)
	if c.ChunkSize < 1<<minOrder || c.ChunkSize > 1<<maxOrder {
		return Config{}, fmt.Errorf("chunk_size: %s is not between 4 KiB and 32 MiB", c.ChunkSize)
	}
	if c.ConnectTimeout < time.Second || c.OpTimeout < time.Second {
		return Config{}, errors.New("connect_timeout and op_timeout: they must be at least 1s")
	}
	return c, nil
}
