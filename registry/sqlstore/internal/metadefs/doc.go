// Package metadefs stores metadata definitions in Glance's tables with the prefix metadef_.
//
// A change locks the row of its namespace, and writes only the differences. No transaction of this package locks an image.
// TestConformance in sqlstore tests the package as a part of the registry.
package metadefs
