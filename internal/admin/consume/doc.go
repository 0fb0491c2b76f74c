// Package consume reads a topic for the command "consume". It streams records with franz-go
// (consume.go), optionally in a group (group.go). inspect.go reads page by page instead, which also
// shows aborted records and markers.
package consume
