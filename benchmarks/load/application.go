// An application for tests/harness/clients/applications.py, which describes what it prints.
//
// Two candidates campaign, the elected one writes numbers, and a watch reports them. It
// has one client for its whole life, set up as docs/guide/production/connecting-clients.rst says.
package main

import (
	"context"
	"crypto/tls"
	"flag"
	"fmt"
	"os"
	"strconv"
	"sync/atomic"
	"time"

	"go.etcd.io/etcd/client/pkg/v3/transport"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
	"go.uber.org/zap"
)

const (
	numberKey    = "/go/number"
	leaseSeconds = 30 // as Patroni's
	writePause   = 200 * time.Millisecond
)

var (
	application = flag.String("application", "", "elect and watch, with the certificates in this directory")
	lastNumber  atomic.Int64
)

func say(kind string, value any) {
	fmt.Printf("%.3f %s %v\n", float64(time.Now().UnixMilli())/1e3, kind, value)
}

// certificatesIn returns nil, for plain text, if no directory is given.
func certificatesIn(directory string) *tls.Config {
	if directory == "" {
		return nil
	}
	config, err := transport.TLSInfo{
		TrustedCAFile: directory + "/ca.crt",
		CertFile:      directory + "/client.crt",
		KeyFile:       directory + "/client.key",
	}.ClientConfig()
	check(err)
	return config
}

func runApplication() {
	client, err := clientv3.New(clientv3.Config{
		Endpoints:            flag.Args(),
		TLS:                  certificatesIn(*application),
		Username:             os.Getenv("ETCD_USER"),
		Password:             os.Getenv("ETCD_PASSWORD"),
		AutoSyncInterval:     5 * time.Second,
		DialKeepAliveTime:    10 * time.Second,
		DialKeepAliveTimeout: 3 * time.Second,
		Logger:               zap.NewNop(),
	})
	check(err)
	for _, name := range []string{"a", "b"} {
		go func() {
			for ; ; time.Sleep(time.Second) {
				say("lost", lead(client, name))
			}
		}()
	}
	watchNumbers(client)
}

// lead campaigns, and writes until the lease or the leadership is lost.
func lead(client *clientv3.Client, name string) error {
	session, err := concurrency.NewSession(client, concurrency.WithTTL(leaseSeconds))
	if err != nil {
		return err
	}
	defer session.Close()
	election := concurrency.NewElection(session, "/go/election")
	for {
		err := election.Campaign(session.Ctx(), name)
		if err == nil {
			break
		}
		say("error", err)
		if session.Ctx().Err() != nil {
			return err
		}
		time.Sleep(time.Second)
	}
	say("elected", name)
	leads := clientv3.Compare(clientv3.CreateRevision(election.Key()), "=", election.Rev())
	for ; session.Ctx().Err() == nil; time.Sleep(writePause) {
		number := strconv.FormatInt(lastNumber.Add(1), 10)
		ctx, cancel := context.WithTimeout(context.Background(), *timeout)
		answer, err := client.Txn(ctx).If(leads).Then(clientv3.OpPut(numberKey, number)).Commit()
		cancel()
		switch {
		case err != nil:
			say("error", err)
		case answer.Succeeded:
			say("wrote", number)
		default:
			return fmt.Errorf("the key of %s is gone", name)
		}
	}
	return fmt.Errorf("the lease of %s has ended", name)
}

// watchNumbers resumes where it was, unless etcd says that this is compacted.
func watchNumbers(client *clientv3.Client) {
	for next := int64(0); ; time.Sleep(time.Second) {
		ctx, cancel := context.WithCancel(clientv3.WithRequireLeader(context.Background()))
		for answer := range client.Watch(ctx, numberKey, clientv3.WithRev(next)) {
			if answer.CompactRevision != 0 {
				next = answer.CompactRevision
				say("reset", next)
			} else if answer.Err() != nil {
				say("error", answer.Err())
			}
			for _, event := range answer.Events {
				next = event.Kv.ModRevision + 1
				say("saw", string(event.Kv.Value))
			}
		}
		cancel()
	}
}
