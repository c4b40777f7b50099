// Package upstream tests nodes that cache in front of a Glance, or in front of another Glimpse.
package upstream
