// Package faulttest has the faults that several folders of system tests share: proxies that cut, delay or falsify
// traffic, small disks and flipped bits. It also has a client that reports failed requests as errors.
package faulttest
