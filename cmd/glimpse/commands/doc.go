// Package commands has the command line of glimpse: the flags, the help and the output of each command. The work itself
// belongs to the other packages.
//
// The type cli in cli.go lists all commands. Each command is a type with its flags and the method Run.
package commands
