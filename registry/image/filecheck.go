package image

// A web-download can ask the node to compare the file with its name, before the image is active. Glance ignores
// the request.
const (
	// CheckFileField is the field in the method of an import request that has the name of the file.
	CheckFileField = "glimpse_check_file"
	// RefusedFilePrefix begins the message of a task whose file is no disk. Clients search for this text.
	RefusedFilePrefix = "The check of the file has failed: "
	// MisnamedProperty marks an image that the node has made private and hidden, because its file is an archive or a disk of
	// another format.
	MisnamedProperty = "os_glance_misnamed_file"
)
