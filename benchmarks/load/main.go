// A client for benchmarks/maintenance.py, on etcd's own library with its defaults.
//
// It sends puts and linearizable gets in turn, on a fixed schedule that does not wait
// for answers. A request that fails is sent again until it succeeds, and its time counts
// from the schedule. It prints a line of JSON for each request. It ends
// when its standard input is closed and all requests have succeeded.
//
// With -fill it writes data instead, and deletes half of it again. For other uses see
// changes.go and application.go.
package main

import (
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"log"
	"math/rand"
	"os"
	"strconv"
	"sync"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
)

const (
	valueBytes = 1800                  // two fit into a page of bbolt
	batch      = 128                   // etcd's default for --max-txn-ops
	run        = 16                    // neighbours that are deleted together, so that pages become free
	retryPause = 25 * time.Millisecond // as between the library's own retries
)

var (
	rate    = flag.Int("rate", 200, "requests a second")
	timeout = flag.Duration("timeout", 5*time.Second, "for each attempt")
	watch   = flag.Bool("watch", false, "also watch the puts, and print their delays")
	certs   = flag.String("certs", "", "a directory with ca.crt, client.crt and client.key")
	fill    = flag.Int64("fill", 0, "the size that the database shall have, in bytes")
)

type request struct {
	Kind    string   `json:"kind"`
	Due     float64  `json:"due"` // seconds since 1970
	Seconds float64  `json:"seconds"`
	Errors  []string `json:"errors"`
}

var printing sync.Mutex

func report(kind string, due time.Time, errors []string) {
	done := request{kind, float64(due.UnixMicro()) / 1e6, time.Since(due).Seconds(), errors}
	printing.Lock()
	defer printing.Unlock()
	check(json.NewEncoder(os.Stdout).Encode(done))
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func send(client *clientv3.Client, number int, due time.Time) {
	key := fmt.Sprintf("load/%d", number/2%100)
	kind, op := "get", clientv3.OpGet(key)
	if number%2 == 0 {
		kind, op = "put", clientv3.OpPut(key, strconv.FormatInt(due.UnixMicro(), 10))
	}
	errors := []string{}
	for {
		ctx, cancel := context.WithTimeout(context.Background(), *timeout)
		_, err := client.Do(ctx, op)
		cancel()
		if err == nil {
			report(kind, due, errors)
			return
		}
		errors = append(errors, err.Error())
		time.Sleep(retryPause)
	}
}

func follow(client *clientv3.Client) {
	for answer := range client.Watch(context.Background(), "load/", clientv3.WithPrefix()) {
		check(answer.Err())
		for _, event := range answer.Events {
			due, err := strconv.ParseInt(string(event.Kv.Value), 10, 64)
			check(err)
			report("event", time.UnixMicro(due), []string{})
		}
	}
}

func load(client *clientv3.Client) {
	_, err := client.Get(context.Background(), "load/0")
	check(err)
	if *watch {
		go follow(client)
	}
	closed := make(chan struct{})
	go func() {
		_, _ = io.Copy(io.Discard, os.Stdin)
		close(closed)
	}()
	var open sync.WaitGroup
	began := time.Now()
	for number := 0; ; number++ {
		due := began.Add(time.Duration(number) * time.Second / time.Duration(*rate))
		select {
		case <-closed:
			open.Wait()
			return
		case <-time.After(time.Until(due)):
		}
		open.Add(1)
		go func() {
			defer open.Done()
			send(client, number, due)
		}()
	}
}

func fragment(client *clientv3.Client) {
	ctx, random := context.Background(), rand.New(rand.NewSource(1))
	for number := 0; ; {
		status, err := client.Status(ctx, client.Endpoints()[0])
		check(err)
		if status.DbSize >= *fill {
			break
		}
		puts := make([]clientv3.Op, batch)
		for at := range puts {
			value := make([]byte, valueBytes)
			random.Read(value)
			prefix := []string{"kept", "deleted"}[number/run%2]
			puts[at] = clientv3.OpPut(fmt.Sprintf("%s/%08d", prefix, number), string(value))
			number++
		}
		_, err = client.Txn(ctx).Then(puts...).Commit()
		check(err)
	}
	deleted, err := client.Delete(ctx, "deleted/", clientv3.WithPrefix())
	check(err)
	// A compaction keeps the tombstones of its own revision.
	_, err = client.Put(ctx, "load/0", "0")
	check(err)
	_, err = client.Compact(ctx, deleted.Header.Revision+1, clientv3.WithCompactPhysical())
	check(err)
}

func main() {
	flag.Parse()
	if *application != "" {
		runApplication()
	}
	client, err := clientv3.New(clientv3.Config{Endpoints: flag.Args(), TLS: certificatesIn(*certs), Logger: zap.NewNop()})
	check(err)
	switch {
	case *fill > 0:
		fragment(client)
	case *writers > 0:
		write(client)
	case *record != "":
		recordChanges(client)
	case *replay != "":
		replayChanges(client)
	default:
		load(client)
	}
}
