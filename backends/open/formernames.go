package open

import (
	"glimpse/backends/file"
	"glimpse/backends/rbd"
	"glimpse/backends/s3"
	"glimpse/backends/swift"
	"glimpse/backends/web"
)

// The names of 0.5.0 keep working. A new type of store needs no name here.
type (
	// File is file.Driver.
	File = file.Driver
	// Web is web.Driver.
	Web = web.Driver
	// S3 is s3.Driver.
	S3 = s3.Driver
	// RBD is rbd.Driver.
	RBD = rbd.Driver
	// Swift is swift.Driver.
	Swift = swift.Driver
	// Path is file.Path.
	Path = file.Path
	// Mode is file.Mode.
	Mode = file.Mode
)
