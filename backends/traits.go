package backends

// Traits describe a type of store. Unlike Caps, they are known without an open store. The table in the package open sets them,
// so that other packages never compare the names of types. The zero value suits a plain object store.
type Traits struct {
	ReadOnly    bool // no store of this type takes uploads
	Anonymous   bool // reads use no credentials of the node
	Folder      bool // the objects are files with file:// URLs, in folders that each node mounts by itself
	PublicNames bool // the store is a Publisher
	Clones      bool // Nova and Cinder clone the images without a download, and the store is a DirectStore
	NoRename    bool // an operator can't safely give an object another name
	// FormerCredentials is true if old databases have credentials in all locations. The key location_credentials
	// continues this.
	FormerCredentials bool

	// Names of configuration keys; "": the type has no such key.

	ContainerKey string // the bucket, container or pool
	FormerKey    string // the list of former places
	CAKey        string // the file with the trusted CAs
	FSIDKey      string // the file with the fsid, which identifies the server at all sites
}
