// Package view converts images, members, stores and schemas to the JSON form of the Image
// API. It has no state and does no I/O.
//
// Base properties have the names and types of the API. Custom properties are strings beside
// them. Location URLs can hold credentials, so they appear only if Options selects them.
package view
