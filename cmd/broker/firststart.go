package main

import (
	"context"
	"log/slog"

	"oncelog/cluster"
	"oncelog/config"
	"oncelog/security/login"
	"oncelog/server"
)

// prepareFirstStart checks the security settings before anything is formatted, and creates the
// SCRAM users that the environment asks for. It does nothing once there is metadata, which may name
// other stores and hold changed users.
func prepareFirstStart(cfg *config.Broker) error {
	if used, err := cluster.HasMetadata(server.MetadataDir(cfg)); used || err != nil {
		return nil // the server reports an unreadable directory
	}
	err := login.Check(cfg, slog.New(slog.DiscardHandler))
	if err != nil || len(cfg.InitialUsers()) == 0 {
		return err
	}
	var access cluster.Access
	for _, u := range cfg.InitialUsers() {
		user, err := cluster.NewScramUser(u.Name, u.Password)
		if err != nil {
			return err
		}
		access.Users = append(access.Users, user)
	}
	return server.Provision(context.Background(), cfg, access)
}
