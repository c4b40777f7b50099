// Package faults tests nodes while a part fails: the database, Keystone, a store, a disk or another node. The files
// sick* check the contract of docs/failures.md. The files incident* check that the tools name the cause.
package faults
