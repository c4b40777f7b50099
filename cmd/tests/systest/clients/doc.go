// Package clients tests the commands of glimpse that use the Image API: pull, push and replicate, and attach and mount
// under running guests. It also tests compressed transfers.
package clients
