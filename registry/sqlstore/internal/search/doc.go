// Package search finds the ids of one page of an image list: it applies the filters, the visibility rules, the order and the marker.
//
// The package only reads, and chooses the indexes itself; see pageSearch. A page is the same with and without schema.Indexes.
package search
