// Package storework has the commands that read or write the data of many images: store copy, convert, rename and
// verify, and db reattach. Each command selects its images, runs a job for each one (jobs.go), and prints the results
// in order. Package storage has the steps for one image. The commands keep no state, so a repeated command continues.
package storework
