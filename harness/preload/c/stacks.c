/* Records the stack of the thread that writes to a TCP socket, for Python, Ruby, Java and Rust.
 *
 * REHEARSE_STACKS=FILE appends one line for each write, in the format that src/stacks.rs describes.
 * The data itself is never recorded. The interpreters are found at run time, and only their C
 * interfaces are called, so no code of the application runs here. Those interfaces do allocate.
 */
#include "interpreter.h"
#include "stacks.h"

#include <link.h>
#include <netinet/in.h>
#include <pthread.h>
#include <sys/mman.h>

/* Enough for all threads of a JVM. Only the pages that are used cost memory. */
#define MAX_LINE (1 << 20)
#define MAX_FRAMES 256
#define CO_COROUTINE 0x80

struct line { char *text; int length; };

static char path[PATH_MAX];

/* Adds a whole item or nothing, and keeps room for the newline. */
[[gnu::format(printf, 2, 3)]] static void add(struct line *line, const char *format, ...) {
    va_list list;
    va_start(list, format);
    int room = MAX_LINE - line->length;
    int length = vsnprintf(line->text + line->length, room, format, list);
    va_end(list);
    if (length > 0 && length < room) line->length += length;
}

static void add_frame(struct line *line, const char *file, int number, const char *function) {
    add(line, "%s\x1f%d\x1f%s\x1e", file ?: "", number, function ?: "");
}

/* Returns whether the frame is a coroutine's. */
static int add_python_frame(struct line *line, void *frame, int number) {
    void *code = CALL(PyFrame_GetCode, frame);
    void *file = CALL(PyObject_GetAttrString, code, "co_filename");
    void *name = CALL(PyObject_GetAttrString, code, "co_name");
    void *flags = CALL(PyObject_GetAttrString, code, "co_flags");
    if (file && name) add_frame(line, CALL(PyUnicode_AsUTF8, file), number, CALL(PyUnicode_AsUTF8, name));
    int is_coroutine = flags && NUMBER(CALL(PyLong_AsLong, flags)) & CO_COROUTINE;
    void *owned[] = {code, file, name, flags};
    for (int index = 0; index < 4; index++) CALL(Py_DecRef, owned[index]);
    return is_coroutine;
}

/* hooks/sitecustomize.py keeps a tuple of frames and their lines for each task and each job of a pool. */
static void add_python_origin(struct line *line, int is_task) {
    void *holder = CALL(PySys_GetObject, is_task ? "_rehearse_task" : "_rehearse_job");
    void *origin = nullptr;
    if (holder && is_task) CALL(PyContextVar_Get, holder, nullptr, &origin);
    else if (holder) origin = CALL(PyObject_GetAttrString, holder, "origin");
    if (!origin) return;
    add(line, "\x1e");
    for (int index = 0, size = NUMBER(CALL(PyTuple_Size, origin)); index + 1 < size; index += 2) {
        void *frame = CALL(PyTuple_GetItem, origin, WORD(index));
        int number = NUMBER(CALL(PyLong_AsLong, CALL(PyTuple_GetItem, origin, WORD(index + 1))));
        /* A frame that has moved on no longer waits for this task, so its line would be wrong. */
        add_python_frame(line, frame, NUMBER(CALL(PyFrame_GetLineNumber, frame)) == number ? number : 0);
    }
    CALL(Py_DecRef, origin);
}

static void add_python(struct line *line) {
    if (!CALL(PyGILState_GetThisThreadState, nullptr)) return;
    void *lock = CALL(PyGILState_Ensure, nullptr);
    void *error[3];
    CALL(PyErr_Fetch, error, error + 1, error + 2);
    int is_task = 0;
    for (void *frame = CALL(PyThreadState_GetFrame, CALL(PyThreadState_Get, nullptr)), *caller; frame; frame = caller) {
        is_task |= add_python_frame(line, frame, NUMBER(CALL(PyFrame_GetLineNumber, frame)));
        caller = CALL(PyFrame_GetBack, frame);
        CALL(Py_DecRef, frame);
    }
    add_python_origin(line, is_task);
    CALL(PyErr_Restore, error[0], error[1], error[2]);
    CALL(PyGILState_Release, lock);
}

/* These functions are made for profilers, so they work without the interpreter's lock. */
static void add_ruby(struct line *line) {
    void *frames[MAX_FRAMES];
    int numbers[MAX_FRAMES];
    if (!NUMBER(CALL(ruby_native_thread_p, nullptr))) return;
    int count = NUMBER(CALL(rb_profile_frames, WORD(0), WORD(MAX_FRAMES), frames, numbers));
    for (int index = 0; index < count; index++) {
        if (!numbers[index]) continue;
        void *file = CALL(rb_profile_frame_path, frames[index]);
        void *name = CALL(rb_profile_frame_base_label, frames[index]);
        /* `nil` is 4 or 8, depending on the version. */
        if ((uintptr_t)file > 8 && (uintptr_t)name > 8)
            add_frame(line, CALL(rb_string_value_ptr, &file), numbers[index], CALL(rb_string_value_ptr, &name));
    }
}

/* The JNI specification fixes these positions in its function tables. Using them saves the headers. */
enum { GET_ENV = 6, FIND_CLASS = 6, EXCEPTION_CLEAR = 17, PUSH_FRAME = 19, POP_FRAME = 20, NEW_OBJECT = 30,
       GET_METHOD = 33, CALL_METHOD = 36, GET_STATIC = 113, CALL_STATIC = 116, GET_TEXT = 169,
       RELEASE_TEXT = 170, EXCEPTION_CHECK = 228, JNI_1_8 = 0x10008 };
#define JNI(position, ...) invoke((*(void ***)java)[position], (void *[5]){java, __VA_ARGS__})

/* Returns `Arrays.deepToString(Thread.getAllStackTraces().values().toArray())`. */
static void *print_all_threads(void *java, void *arrays) {
    void *thread = JNI(FIND_CLASS, "java/lang/Thread");
    void *get = JNI(GET_STATIC, thread, "getAllStackTraces", "()Ljava/util/Map;");
    void *values = JNI(GET_METHOD, JNI(FIND_CLASS, "java/util/Map"), "values", "()Ljava/util/Collection;");
    void *to_array = JNI(GET_METHOD, JNI(FIND_CLASS, "java/util/Collection"), "toArray", "()[Ljava/lang/Object;");
    void *print = JNI(GET_STATIC, arrays, "deepToString", "([Ljava/lang/Object;)Ljava/lang/String;");
    void *stacks = JNI(CALL_STATIC, thread, get, nullptr);
    stacks = stacks ? JNI(CALL_METHOD, stacks, values, nullptr) : nullptr;
    stacks = stacks ? JNI(CALL_METHOD, stacks, to_array, nullptr) : nullptr;
    return stacks ? JNI(CALL_STATIC, arrays, print, &stacks) : nullptr;
}

static void add_java(struct line *line) {
    void *java = nullptr;
    void *thread = nullptr;
    int count = 0;
    CALL(JNI_GetCreatedJavaVMs, &java, WORD(1), &count);
    if (!count || NUMBER(JNI(GET_ENV, &thread, WORD(JNI_1_8)))) return;
    java = thread;
    if (NUMBER(JNI(EXCEPTION_CHECK, nullptr)) & 0xff || NUMBER(JNI(PUSH_FRAME, WORD(16)))) return;
    void *throwable = JNI(FIND_CLASS, "java/lang/Throwable");
    void *arrays = JNI(FIND_CLASS, "java/util/Arrays");
    void *get = JNI(GET_METHOD, throwable, "getStackTrace", "()[Ljava/lang/StackTraceElement;");
    void *print = JNI(GET_STATIC, arrays, "toString", "([Ljava/lang/Object;)Ljava/lang/String;");
    void *here = JNI(NEW_OBJECT, throwable, JNI(GET_METHOD, throwable, "<init>", "()V"), nullptr);
    void *frames = here ? JNI(CALL_METHOD, here, get, nullptr) : nullptr;
    void *text = frames ? JNI(CALL_STATIC, arrays, print, &frames) : nullptr;
    void *bytes = text ? JNI(GET_TEXT, text, nullptr) : nullptr;
    /* The JDK's HTTP client writes on its own threads, while the caller waits on another. */
    if (bytes && strstr(bytes, "jdk.internal.net.http.")) {
        JNI(RELEASE_TEXT, text, bytes);
        text = print_all_threads(java, arrays);
        bytes = text ? JNI(GET_TEXT, text, nullptr) : nullptr;
    }
    if (bytes) {
        add(line, "%s", (char *)bytes);
        JNI(RELEASE_TEXT, text, bytes);
    }
    JNI(EXCEPTION_CLEAR, nullptr);
    JNI(POP_FRAME, nullptr);
}

struct unwinding { struct line *line; uintptr_t base; int count; };

/* The first object is the program itself. */
static int note_base(struct dl_phdr_info *object, size_t, void *base) {
    *(uintptr_t *)base = object->dlpi_addr;
    return 1;
}

/* Returns 0 to get the next frame. */
static int add_address(void *context, struct unwinding *unwinding) {
    add(unwinding->line, " %llx", (unsigned long long)((uintptr_t)CALL(_Unwind_GetIP, context) - unwinding->base));
    return ++unwinding->count == MAX_FRAMES;
}

/* Uses the unwinder that a Rust program has loaded for its panics. The harness looks the addresses up. */
static void add_native(struct line *line) {
    char program[PATH_MAX] = "";
    struct unwinding unwinding = {line, 0, 0};
    if (readlink("/proc/self/exe", program, sizeof program - 1) < 0) return;
    dl_iterate_phdr(note_base, &unwinding.base);
    add(line, "@%s\x1f", program);
    CALL(_Unwind_Backtrace, add_address, &unwinding);
}

/* Returns how many bytes have been written to a TCP socket, or -1 for any other file. The kernel also
 * counts those that did not come through this library, such as the bytes of `sendfile`. */
static int64_t position_of(int file) {
    /* The end of `struct tcp_info` in Linux 4.19, which older headers lack. */
    struct { char before[144]; uint32_t unsent; char between[52]; uint64_t sent, resent; } info;
    socklen_t size = sizeof info;
    int saved = errno;
    int failed = getsockopt(file, IPPROTO_TCP, 11 /* TCP_INFO */, &info, &size);
    errno = saved;
    return failed || size < sizeof info ? -1 : (int64_t)(info.sent - info.resent + info.unsent);
}

static void record(int file, int64_t start, ssize_t count) {
    struct sockaddr_in6 own = {0}, peer = {0};
    struct line line = {mmap(nullptr, MAX_LINE, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0), 0};
    if (line.text == MAP_FAILED) return;
    getsockname(file, (struct sockaddr *)&own, &(socklen_t){sizeof own});
    getpeername(file, (struct sockaddr *)&peer, &(socklen_t){sizeof peer});
    add(&line, "%d %d wire %lld %lld 0 ", ntohs(own.sin6_port), ntohs(peer.sin6_port), (long long)start,
        (long long)start + count);
    int header = line.length;
    if (SYMBOL(PyFrame_GetBack)) add_python(&line);
    else if (SYMBOL(rb_profile_frames)) add_ruby(&line);
    else if (SYMBOL(JNI_GetCreatedJavaVMs)) add_java(&line);
    /* Node.js has an unwinder too, but hooks/stacks.cjs records its stacks. */
    else if (SYMBOL(_Unwind_Backtrace) && !SYMBOL(napi_create_function)) add_native(&line);
    int log = line.length > header ? open(path, O_WRONLY | O_APPEND | O_CLOEXEC) : -1;
    line.text[line.length++] = '\n';
    if (log >= 0 && write(log, line.text, line.length) < 0) {}
    if (log >= 0) close(log);
    munmap(line.text, MAX_LINE);
}

THREAD_LOCAL int is_recording;

int64_t before_write(int file) { return *path && !is_recording ? position_of(file) : -1; }

void after_write(int file, int64_t start, ssize_t count) {
    if (start < 0 || count <= 0) return;
    int saved = errno;
    /* The bytes are sent, so the program must get its result. */
    int cancel_state;
    pthread_setcancelstate(PTHREAD_CANCEL_DISABLE, &cancel_state);
    is_recording = 1;
    record(file, start, count);
    is_recording = 0;
    pthread_setcancelstate(cancel_state, nullptr);
    errno = saved;
}

/* The name is copied, because a server may overwrite its environment with its process title. */
[[gnu::constructor]] static void start(void) { strncpy(path, getenv("REHEARSE_STACKS") ?: "", sizeof path - 1); }
