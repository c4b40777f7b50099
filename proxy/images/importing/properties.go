package importing

import (
	"slices"
	"strings"

	"glimpse/registry/image"
)

// Properties of an image during an import, as in Glance. Clients wait until the first two are empty.
const (
	importingProperty = "os_glance_importing_to_stores"
	failedProperty    = "os_glance_failed_import"
	lockProperty      = "os_glance_import_task" // id of a task that may change the image
)

// listed returns the stores in one of the first two properties.
func listed(m image.Image, property string) []string {
	return slices.DeleteFunc(strings.Split(m.Properties[property], ","), func(id string) bool { return id == "" })
}

func isListed(m image.Image, property, store string) bool {
	return slices.Contains(listed(m, property), store)
}

func setListed(m *image.Image, property string, stores []string) {
	m.Properties[property] = strings.Join(slices.Compact(slices.Sorted(slices.Values(stores))), ",")
}

func addListed(m *image.Image, property string, stores ...string) {
	setListed(m, property, append(listed(*m, property), stores...))
}

func removeListed(m *image.Image, property string, stores ...string) {
	setListed(m, property, slices.DeleteFunc(listed(*m, property), func(id string) bool { return slices.Contains(stores, id) }))
}

func removeImporting(m *image.Image, stores ...string) { removeListed(m, importingProperty, stores...) }
