package main

import (
	"context"
	"errors"
	"flag"
	"os/signal"
	"strings"
	"syscall"

	"oncelog/config"
	"oncelog/internal/bucket"
	"oncelog/internal/objstore"
)

const bucketDetails = urlDetails + "\n\n" + timeDetails

const urlDetails = `URL is s3://BUCKET/PREFIX or file:/DIRECTORY. The default is
remote.log.storage.url of the settings, which are read as for serve. Credentials
come from AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or from the file
AWS_SHARED_CREDENTIALS_FILE, by default ~/.aws/credentials. A server other than
Amazon's is named by ?endpoint=URL or by AWS_ENDPOINT_URL. An encrypted bucket
needs --set remote.log.storage.key.file=FILE. The cluster need not run.`

// bucketFlags select a bucket and its backups.
type bucketFlags struct {
	configFlags
	bucket.Selection

	// Set by use.
	config *config.Broker
	store  objstore.Store
	keyID  string // with which a node of config encrypts
	own    bool   // the store is the bucket that config names
}

func (f *bucketFlags) defineHistory(fs *flag.FlagSet) {
	f.configFlags.define(fs)
	fs.StringVar(&f.Cluster, "cluster", "", "take the backups of the cluster with this `ID`")
	fs.StringVar(&f.History, "history", "", "take the backups of the history with this `NAME`")
}

func (f *bucketFlags) define(p *process, fs *flag.FlagSet) {
	f.defineHistory(fs)
	p.timeVar(fs, &f.At, "at",
		"take the last backup by `TIME`: 2027-01-08T09:13:30Z, or 2h for two hours ago")
}

// use opens the bucket that args or the settings name, and calls run until a signal.
func (f *bucketFlags) use(p *process, args []string, run func(context.Context) error) int {
	var err error
	if len(args) > 1 {
		return p.usageError("expected at most one URL")
	}
	f.config, _, err = p.loadConfig(f.configFlags)
	if err != nil {
		return p.fail(2, err)
	}
	own, unset := objstore.ParseURL(f.config.String("remote.log.storage.url"))
	u := own
	if len(args) == 0 && unset != nil {
		return p.usageError("expected a URL, because remote.log.storage.url is not set")
	}
	if len(args) == 1 {
		u, err = objstore.ParseURL(args[0])
		if err != nil {
			return p.usageError("the URL is wrong: %v", err)
		}
	}
	p.printTimes()
	var keys *objstore.Keyring
	f.store, keys, err = bucket.OpenWithKeys(u, f.config)
	if err != nil {
		return p.fail(1, err)
	}
	f.keyID = keys.First()
	f.own = unset == nil && u.Same(own)
	f.History = strings.TrimSuffix(f.History, "/")
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	defer stop()
	context.AfterFunc(ctx, stop)
	err = run(ctx)
	if err != nil && ctx.Err() != nil {
		err = errors.New("interrupted")
	}
	return p.exit(err)
}

// watcher shows a download on a bar.
func (p *progress) watcher() bucket.Watcher {
	return bucket.Watcher{
		Progress: p.show,
		Waiting:  func(err error) { p.status("trying again, after: " + err.Error()) },
	}
}
