// Package vfs is the small part of a file system that the disk tier of the cache uses. OS is the
// file system of the operating system. Tests use memfs, which simulates power failures, and
// faultfs, which returns errors.
//
// The disk tier and the file store read their files through a Reader.
package vfs
