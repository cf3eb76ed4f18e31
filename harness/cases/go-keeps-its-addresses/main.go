package main

import (
	"bufio"
	"fmt"
	"log"
	"net"
	"net/http"
	"os"
	"strings"
)

// redis sends one command, and returns its reply if that is a string.
func redis(address string, words ...string) string {
	connection, err := net.Dial("tcp", address)
	if err != nil {
		log.Fatal(err)
	}
	defer connection.Close()
	command := fmt.Sprintf("*%d\r\n", len(words))
	for _, word := range words {
		command += fmt.Sprintf("$%d\r\n%s\r\n", len(word), word)
	}
	fmt.Fprint(connection, command)
	reply := bufio.NewScanner(connection)
	if !reply.Scan() || reply.Text()[0] == '-' {
		log.Fatal("Redis failed: ", reply.Text())
	}
	if reply.Text()[0] != '$' || reply.Text() == "$-1" {
		return ""
	}
	reply.Scan()
	return reply.Text()
}

func serve() {
	http.HandleFunc("/orders", func(_ http.ResponseWriter, request *http.Request) {
		redis("redis:6379", "LPUSH", "jobs", request.FormValue("id"))
	})
	log.Fatal(http.ListenAndServe(":11094", nil))
}

func work() {
	const address = "localhost:11093"
	redis(address, "RPOPLPUSH", "busy", "jobs")
	for {
		job := redis(address, "BRPOPLPUSH", "jobs", "busy", "1")
		if job == "" {
			continue
		}
		response, err := http.Post("https://pay.example/charges", "text/plain", strings.NewReader(job))
		if err != nil {
			log.Fatal(err)
		}
		response.Body.Close()
		redis(address, "LREM", "busy", "1", job)
	}
}

func main() {
	if os.Args[1] == "serve" {
		serve()
	} else {
		work()
	}
}
