/* Waits for an hour in each of the ways that runtimes use, and prints the hours that have passed. */
#include <pthread.h>
#include <semaphore.h>
#include <stdio.h>
#include <sys/epoll.h>
#include <sys/select.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

#define HOUR 3600
#define IN_AN_HOUR (&(struct timespec){time(NULL) + HOUR, 0})

static time_t start;

static void report(void) {
    printf("%ld ", (time(NULL) - start + HOUR / 2) / HOUR);
}

static void *wait_for_condition(void *unused) {
    pthread_mutex_t mutex = PTHREAD_MUTEX_INITIALIZER;
    pthread_cond_t condition = PTHREAD_COND_INITIALIZER;
    pthread_mutex_lock(&mutex);
    pthread_cond_timedwait(&condition, &mutex, IN_AN_HOUR);
    return unused;
}

int main(void) {
    start = time(NULL);
    sleep(HOUR);
    report();
    select(0, NULL, NULL, NULL, &(struct timeval){HOUR, 0});
    report();
    epoll_pwait(epoll_create1(0), &(struct epoll_event){0}, 1, HOUR * 1000, NULL);
    report();
    sem_t semaphore;
    sem_init(&semaphore, 0, 0);
    sem_timedwait(&semaphore, IN_AN_HOUR);
    report();
    pthread_t thread;
    pthread_create(&thread, NULL, wait_for_condition, NULL);
    pthread_join(thread, NULL);
    report();
    if (fork() == 0) _exit(sleep(HOUR));
    wait(NULL);
    report();
}
