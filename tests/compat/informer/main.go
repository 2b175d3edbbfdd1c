// SPDX-License-Identifier: Apache-2.0

// Command informer follows the pods of the namespace default with client-go's informer, as controllers do.
//
// Its argument is a kubeconfig file. For each line of input, it prints its cache as one line of JSON.
package main

import (
	"bufio"
	"context"
	"encoding/json"
	"log"
	"os"
	"sync"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/client-go/metadata"
	"k8s.io/client-go/tools/cache"
	"k8s.io/client-go/tools/clientcmd"
)

type report struct {
	Versions map[string]string `json:"versions"` // The resource version of each cached pod, by name.
	Deleted  []string          `json:"deleted"`  // The pods that were reported as deleted, in order.
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func main() {
	config, err := clientcmd.BuildConfigFromFlags("", os.Args[1])
	check(err)
	// Unlike the typed client, this one does not need every API group to be compiled.
	resource := schema.GroupVersionResource{Version: "v1", Resource: "pods"}
	pods := metadata.NewForConfigOrDie(config).Resource(resource).Namespace("default")
	list := func(ctx context.Context, options metav1.ListOptions) (runtime.Object, error) {
		return pods.List(ctx, options)
	}

	var mutex sync.Mutex
	deleted := []string{}
	noteDeletion := func(pod any) {
		key, err := cache.DeletionHandlingMetaNamespaceKeyFunc(pod)
		check(err)
		mutex.Lock()
		defer mutex.Unlock()
		deleted = append(deleted, key)
	}
	store, informer := cache.NewInformerWithOptions(cache.InformerOptions{
		ListerWatcher: &cache.ListWatch{ListWithContextFunc: list, WatchFuncWithContext: pods.Watch},
		ObjectType:    &metav1.PartialObjectMetadata{},
		Handler:       cache.ResourceEventHandlerFuncs{DeleteFunc: noteDeletion},
	})
	go informer.RunWithContext(context.Background())

	for input := bufio.NewScanner(os.Stdin); input.Scan(); {
		versions := map[string]string{}
		for _, object := range store.List() {
			pod := object.(*metav1.PartialObjectMetadata)
			versions[pod.Name] = pod.ResourceVersion
		}
		mutex.Lock()
		check(json.NewEncoder(os.Stdout).Encode(report{versions, deleted}))
		mutex.Unlock()
	}
}
