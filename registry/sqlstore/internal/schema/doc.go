// Package schema creates, upgrades and removes the tables and indexes of the registry. The scripts belong to the dialects, in
// ../engine/glance and ../engine/migrations.
//
// In an empty database, Sync creates the schema of Glance 25 (Zed) with its revision
// wallaby_contract01. Later releases only add tables that Glimpse does not use. Their
// "glance-manage db sync" can upgrade this schema, but not one that claims a later revision.
//
// A migration only adds tables and indexes. So earlier versions work with a later schema, and commands can read an
// earlier one; see ReadEarlierSchema.
package schema
