// Package stores tests image stores with real servers: Ceph, Swift, S3 and folders. It covers the names of objects,
// moves between stores and sites, and deletions. Tests that need the shared Ceph belong here.
package stores
