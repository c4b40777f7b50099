package diagnosis

// LostRecords is the problem of a database that is empty, or has begun again, although a node has seen images in it.
var LostRecords = Problem{
	Kind: RecordsGone, Cause: "the records of the images are gone, because the database was emptied or replaced",
	Remedy: "delete nothing in the stores, stop all nodes, and load the last backup with " +
		"glimpse db restore --replace. To begin again without these images, " +
		"run glimpse db sync --accept-empty and restart the nodes",
}
