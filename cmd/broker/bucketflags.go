package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"os/signal"
	"strings"
	"syscall"

	"oncelog/config"
	"oncelog/internal/bucket"
	"oncelog/internal/objstore"
	"oncelog/internal/shared"
	"oncelog/internal/vfs"
)

const bucketDetails = urlDetails + "\n\n" + timeDetails

const urlDetails = `URL is s3://BUCKET/PREFIX or file:/DIRECTORY. The default is
remote.log.storage.url of the settings, which are read as for serve. Credentials
come from --login, from the node, from AWS_ACCESS_KEY_ID and
AWS_SECRET_ACCESS_KEY, or from the file AWS_SHARED_CREDENTIALS_FILE, by default
~/.aws/credentials. A server other than Amazon's is named by ?endpoint=URL or by
AWS_ENDPOINT_URL. An encrypted bucket needs --key-file, unless the node has the
keys. The cluster need not run.`

// secretFlags name the files with the secrets of a bucket.
type secretFlags struct{ login, keys string }

func (f *secretFlags) define(fs *flag.FlagSet) {
	pathFlag(fs, &f.login, "login",
		"log in to S3 with AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY in `FILE`")
	pathFlag(fs, &f.keys, "key-file", "encrypt and decrypt the objects with the keys in `FILE`")
}

func (f *secretFlags) read() (s shared.Secrets, err error) {
	if f.login != "" {
		text, err := config.ReadText(f.login)
		if err == nil {
			s.Login, err = objstore.ParseLogin(text)
		}
		if err != nil {
			return s, fmt.Errorf("--login: %w", err)
		}
	}
	if f.keys == "" {
		return s, nil
	}
	s.Keys, err = config.ReadText(f.keys)
	if err == nil {
		_, err = objstore.ParseKeyring(s.Keys)
	}
	if err != nil {
		return s, fmt.Errorf("--key-file: %w", err)
	}
	return s, nil
}

// bucketFlags select a bucket and its backups.
type bucketFlags struct {
	configFlags
	bucket.Selection
	files secretFlags

	// Set by use.
	source  source
	url     string
	secrets shared.Secrets
	keys    *objstore.Keyring
	config  *config.Broker
	store   objstore.Store
	keyID   string // with which a node of config encrypts
	own     bool   // the store is the bucket that config names
}

func (f *bucketFlags) defineHistory(fs *flag.FlagSet) {
	f.configFlags.define(fs)
	f.files.define(fs)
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
	if len(args) > 1 {
		return p.usageError("expected at most one URL")
	}
	f.source = p.locateFiles(f.configFlags)
	n, err := f.source.load(nil)
	if err != nil {
		return p.fail(2, err)
	}
	f.config = n.Config
	f.url = f.config.String(shared.BucketURL)
	if len(args) == 0 && f.url == "" && isUnreadable(n) {
		return p.fail(1, errors.New("this user cannot read the node's bucket: run this with sudo"))
	}
	adoptBucketVariables(f.source.Env)
	own, unset := objstore.ParseURL(f.url)
	u := own
	if len(args) == 0 && unset != nil {
		return p.usageError("expected a URL, because remote.log.storage.url is not set")
	}
	if len(args) == 1 {
		f.url = args[0]
		u, err = objstore.ParseURL(f.url)
		if err != nil {
			return p.usageError("the URL is wrong: %v", err)
		}
	}
	p.printTimes()
	f.own = unset == nil && u.Same(own)
	if err := f.open(u); err != nil {
		return p.fail(1, err)
	}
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

// open uses the node's stored login only for the node's own bucket.
func (f *bucketFlags) open(u objstore.URL) error {
	given, err := f.files.read()
	if err != nil {
		return err
	}
	if given.Keys != "" && f.config.String(shared.KeyFile) != "" {
		return fmt.Errorf("the settings have %s: leave out --key-file", shared.KeyFile)
	}
	f.secrets, err = shared.ReadSecrets(vfs.OS, f.config.MetadataHome())
	if err != nil {
		return err
	}
	if !f.own || given.Login.ID != "" {
		f.secrets.Login = given.Login
	}
	f.secrets.Keys = cmp.Or(given.Keys, f.secrets.Keys)
	f.store, f.keys, err = bucket.OpenWithSecrets(u, f.config, f.secrets)
	f.keyID = f.keys.First()
	return err
}

// watcher shows a download on a bar.
func (p *progress) watcher() bucket.Watcher {
	return bucket.Watcher{
		Progress: p.show,
		Waiting:  func(err error) { p.status("trying again, after: " + err.Error()) },
	}
}
