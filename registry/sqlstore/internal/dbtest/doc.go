// Package dbtest gives the tests of sqlstore and of its parts a database on each engine, and some records.
//
// The tests inside sqlstore import this package, so it can't open a whole registry. sqltest.Open does that.
package dbtest
