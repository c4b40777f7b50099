package image

// VolumesProperty lists the volumes of a server, or their snapshots. Nova's snapshot of a server with a boot volume
// has this property and no data.
const VolumesProperty = "block_device_mapping"

// The values of a KeyProperty.Policy.
const (
	DeleteKey = "on_image_deletion"
	KeepKey   = "do_not_delete"
)

// KeyProperty names the properties of an image whose encryption key is in the key manager.
type KeyProperty struct {
	ID     string
	Policy string // says whether the deletion of the image deletes the key; "": never
}

// KeyProperties returns the names of Cinder, those that all services are to share, and those of Nova.
func KeyProperties() []KeyProperty {
	return []KeyProperty{
		{"cinder_encryption_key_id", "cinder_encryption_key_deletion_policy"},
		{"os_encrypt_key_id", "os_encrypt_key_deletion_policy"},
		{ID: "hw_ephemeral_encryption_secret_uuid"},
	}
}
