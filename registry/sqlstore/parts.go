package sqlstore

import (
	"sync/atomic"

	"glimpse/registry"
	"glimpse/registry/sqlstore/internal/search"
)

// Images reads and changes the records of images, with their members and quotas.
type Images struct {
	*core
	finder *search.Finder
}

// Uploads leads uploads, copies and staged data from their start to their end.
type Uploads struct {
	*core
	hashes *Hashes
}

// ImportTasks stores the tasks of imports, and the jobs that copy images to further stores.
type ImportTasks struct {
	*core
	uploads *Uploads
}

// Deletions finds the stored data that no image needs, and permits its deletion.
type Deletions struct {
	*core
	uploads      *Uploads
	settings     *Settings
	walkedUpload atomic.Int64 // id of the last upload that walkUploads has returned
}

// Hashes stores the hashes, manifests and pins of locations, and the queue of images to hash.
type Hashes struct{ jobs }

// Disks stores which images the compute hosts use as disks, and in which order they read them.
type Disks struct {
	*core
	diskNames *diskNames
	holds     holdQueue
}

// Keeping applies the rules that keep copies of images in stores.
type Keeping struct {
	*core
	images *Images
}

// Audits schedules the checks of stored data, and stores their results.
type Audits struct {
	*core
	nextFullSchedule  atomic.Int64 // Unix time; see ScheduleAudits
	scheduledLocation atomic.Int64 // id of a location up to which all have their audits; see ScheduleAudits
}

// Inventory lists and counts the locations of all images. It changes nothing.
type Inventory struct{ *core }

// Caches coordinates the caches of all nodes: their queue, pins, removals and lists.
type Caches struct{ jobs }

// Nodes stores the heartbeats, names and stores of the nodes.
type Nodes struct {
	*core
	owners   *Owners
	settings *Settings
}

// Owners keeps the list of the nodes that may delete stored data; see owners.go.
type Owners struct {
	*core
	questions *Questions
}

// Questions carries the questions of commands to the nodes, and their answers back.
type Questions struct {
	*core
	asked chan struct{} // see Asked
}

// Settings stores the constants of the cluster, and the marks of restores and lost records.
type Settings struct{ *core }

// Events has a queue of notifications for each target.
type Events struct{ *core }

// Purger removes the rows that nobody needs any more.
type Purger struct {
	*core
	nodes *Nodes
}

// joinedParts implements registry.Registry.
type joinedParts struct {
	*Images
	*Uploads
	*ImportTasks
	*Deletions
	*Hashes
	*Disks
	*Inventory
	*Nodes
	*Owners
	registry.ServiceLeases
}

// addParts builds the parts of this package. Each part gets only the other parts that it calls.
func (db *DB) addParts() {
	c := db.core
	db.Images, db.Inventory, db.Audits = &Images{core: c}, &Inventory{c}, &Audits{core: c}
	db.Hashes, db.Caches, db.Settings, db.Events = &Hashes{jobs{c}}, &Caches{jobs{c}}, &Settings{c}, &Events{c}
	db.Disks = &Disks{core: c, diskNames: newDiskNames()}
	db.Keeping = &Keeping{core: c, images: db.Images}
	db.Uploads = &Uploads{core: c, hashes: db.Hashes}
	db.ImportTasks = &ImportTasks{core: c, uploads: db.Uploads}
	db.Deletions = &Deletions{core: c, uploads: db.Uploads, settings: db.Settings}
	db.Questions = &Questions{core: c, asked: make(chan struct{}, 1)}
	db.Owners = &Owners{core: c, questions: db.Questions}
	db.Nodes = &Nodes{core: c, owners: db.Owners, settings: db.Settings}
	db.Purger = &Purger{core: c, nodes: db.Nodes}
}
