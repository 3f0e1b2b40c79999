# SPDX-License-Identifier: Apache-2.0
#
# The only place that knows how to compile C.  rebar3 (a hook) and mix (a
# compiler in mix.exs) call `make rebar-native` and `make app-native`.
# `make help` lists the targets for people.
#
#   V=1           show commands instead of one line per file
#   JOBS          files compiled at a time; one for each processor
#   CC, CFLAGS    the compiler, and options that come after ours; CFLAGS=-g shows a
#                 debugger the variables too
#   ERL_ROOT      where Erlang/OTP is installed; asked of erl otherwise
#   ERTS_INCLUDE_DIR, ERL_EI_INCLUDE_DIR, ERL_EI_LIBDIR
#                 for cross builds: the target's erl_nif.h, ei.h and libei.a
#
# Objects are in _build/native, one tree per kind of build:
#
#   release    what ships: libholt.a, priv/holt_nif.so, priv/holtd and priv/holt
#   verify     optimised, with the structural checks and warnings as errors: the
#              simulator, the other tests in CI, and `make check`
#   asan       AddressSanitizer, UBSan and the structural checks: the tests
#   tsan       ThreadSanitizer: what has threads
#   fault      the NIF with a fault planted, for the sanitizers to find
#   fuzz       the same, by clang, and watched by libFuzzer
#   cover      by clang, and counting which lines are run
#   timed      the NIF that ships, counting the work of each call
#   clang      nothing but clang's warnings, as errors
#
# `make app-native` has its objects in _build/targets, one tree per compiler, flags and OTP.

.DEFAULT_GOAL := all
.DELETE_ON_ERROR:
.SUFFIXES:

NATIVE := _build/native
EBIN   := _build/default/lib/holt/ebin
NIF    := priv/holt_nif.so
HOLTD  := priv/holtd
CLIENT := priv/holt

# tools/build-tests overrides this and NIF to keep one NIF per OTP release.
NIF_TREE := release

# Line tables are all that a backtrace, a profile or a sanitizer's report needs. With full debug
# data, the same machine code takes a fifth longer to compile.
CFLAGS ?= -g1
REBAR3 ?= rebar3

# What a make of ours tells its children is not for the makes that rebar3 and
# mix start.
CLEAN_ENV := env -u MAKEFLAGS -u MFLAGS -u MAKELEVEL

ifeq ($(V),1)
say = @:
Q   :=
else
say = @printf '%-6s %s\n'
Q   := @
endif
# Silent with `make -s`, as the hooks call it, until something is wrong.
ifneq ($(findstring s,$(firstword -$(MAKEFLAGS))),)
say = @:
endif

# Several goals are meant one after the other, and a make further up has its say.
JOBS ?= $(shell getconf _NPROCESSORS_ONLN 2>/dev/null || echo 1)
ifeq ($(MAKELEVEL)$(word 2,$(MAKECMDGOALS)),0)
MAKEFLAGS += -j$(JOBS)
endif

#-----------------------------------------------------------------------------
# Sources

sources = $(sort $(wildcard $1/*.c $1/*/*.c))

CORE_SRC := $(call sources,c_src/core)
NIF_SRC  := $(call sources,c_src/nif)
NODE_SRC := $(call sources,c_src/node) $(call sources,c_src/common)
CLIENT_SRC := $(call sources,c_src/client) $(call sources,c_src/common)
LIBCLIENT_SRC := $(call sources,c_src/libclient)
LIB_SRC  := $(call sources,test/c/lib)
UNIT_SRC := $(call sources,test/c/unit)
SIM_SRC  := $(call sources,test/c/sim)
TEST_NODE_SRC := $(call sources,test/c/node)
TEST_NIF_SRC := $(call sources,test/c/nif)
RACES_SRC := test/c/races/races.c
TIMED_SRC := $(call sources,test/c/timed)
WATCH_SRC := test/c/watch/signals.c
PROGRAM_SRC := $(wildcard test/c/program/*.c bench/program/*.c examples/*/*.c)
BENCH_SRC := $(call sources,bench/core)

# What there is to fuzz: test/c/fuzz/fuzz_NAME.c.  The second line is of the
# daemon's.
FUZZ_CORE := key liveset map packet rows
FUZZ_NODE := commands config frames gossip handshake options snapshot socket terms
FUZZ_CORE_SRC := $(patsubst %,test/c/fuzz/%.c,fuzz replay store rows_model rows_walks \
  $(addprefix fuzz_,$(FUZZ_CORE)))
FUZZ_NODE_SRC := $(patsubst %,test/c/fuzz/%.c,controls deaf given $(addprefix fuzz_,$(FUZZ_NODE)))

ELIXIR_SRC := $(shell test -d lib && find lib -name '*.ex' | LC_ALL=C sort)
ELIXIRC := $(shell command -v elixirc 2>/dev/null)

# The daemon and its command line need libraries that the NIF does not.
has_header = $(shell $(CC) $(CFLAGS) -E -include $1 -x c /dev/null >/dev/null 2>&1 && echo $1)
NODE_HEADERS := uv.h md5.h confuse.h jansson.h microhttpd.h openssl/hmac.h
# mix runs make before each command, so the goals for the NIF do not look for them.
ifneq ($(filter-out native app-native rebar-native,$(or $(MAKECMDGOALS),all)),)
NODE_MISSING := $(filter-out $(foreach h,$(NODE_HEADERS),$(call has_header,$h)),$(NODE_HEADERS))
endif
VERSION := $(shell sed -n 's/.*{vsn, *"\([^"]*\)"}.*/\1/p' src/holt.app.src)

#-----------------------------------------------------------------------------
# Flags

WARNINGS := -Wall -Wextra -Wpedantic -Wshadow -Wconversion -Wmissing-prototypes \
            -Wstrict-prototypes

BASE_FLAGS := -std=c11 -fvisibility=hidden -fno-common $(WARNINGS) -Iinclude

# rebar3 tells its hooks which OTP it runs on, which may not be the one on PATH.
ifdef ERLANG_ROOT_DIR
ERL_ROOT ?= $(ERLANG_ROOT_DIR)
endif
# Evaluated once, and only when something needs it.
ERL_ROOT ?= $(eval ERL_ROOT := $$(shell erl -noshell -eval \
  'io:put_chars(code:root_dir()), halt().'))$(ERL_ROOT)
ERTS_INCLUDE_DIR   ?= $(ERL_ROOT)/usr/include
ERL_EI_INCLUDE_DIR ?= $(ERL_ROOT)/usr/include
ERL_EI_LIBDIR      ?= $(ERL_ROOT)/usr/lib

quote = '$(subst ','\'',$1)'
ERTS_FLAGS = -isystem $(call quote,$(ERTS_INCLUDE_DIR))
EI_FLAGS   = -isystem $(call quote,$(ERL_EI_INCLUDE_DIR))

# A hot upgrade is refused unless both libraries have this checksum (nif_instance.c).
NIF_INPUTS := $(sort $(CORE_SRC) $(NIF_SRC) \
  $(wildcard include/holt/*.h c_src/nif/*.h c_src/core/*.h c_src/core/*/*.h))
NIF_CKSUM = $(firstword $(shell cat $(NIF_INPUTS) | cksum))

# What a folder's files may include: the arrow nif -> core <- node is enforced by
# the compiler first, and by tools/tidy for what the compiler cannot see.
FOLDER_FLAGS = $(strip \
  $(if $(filter c_src/core/%,$1),-Ic_src/core) \
  $(if $(filter c_src/nif/%,$1),-D_GNU_SOURCE -Ic_src/nif $(ERTS_FLAGS)) \
  $(if $(filter c_src/nif/nif_instance.c,$1),-DNIF_SOURCES_CKSUM=$(NIF_CKSUM)u) \
  $(if $(filter c_src/nif/nif.c,$1),-DNIF_TARGET='"$(shell $(CC) $(CFLAGS) -dumpmachine)"') \
  $(if $(filter c_src/common/%,$1),$(NODE_FLAGS)) \
  $(if $(filter c_src/node/%,$1),-Ic_src/node $(NODE_FLAGS)) \
  $(if $(filter c_src/client/%,$1),-Ic_src/client $(NODE_FLAGS) -pthread $(EI_FLAGS)) \
  $(if $(filter c_src/libclient/% test/c/program/% bench/program/% examples/%,$1),\
    -Ic_src/libclient -Ic_src/common -D_GNU_SOURCE $(EI_FLAGS)) \
  $(if $(filter test/c/node/% test/c/fuzz/%,$1),-Ic_src/node $(NODE_FLAGS)) \
  $(if $(filter test/c/node/%,$1),-Ic_src/client $(EI_FLAGS)) \
  $(if $(filter test/c/fuzz/%,$1),-Itest/c/unit) \
  $(if $(filter test/c/timed/%,$1),-D_GNU_SOURCE $(ERTS_FLAGS)) \
  $(if $(filter test/c/watch/%,$1),-D_GNU_SOURCE) \
  $(if $(filter test/c/nif/%,$1),-D_GNU_SOURCE -pthread -Ic_src/nif $(ERTS_FLAGS)) \
  $(if $(filter test/c/races/%,$1),-Ic_src/nif -Itest/c/nif $(ERTS_FLAGS)) \
  $(if $(filter test/c/%,$1),-Ic_src/core -Itest/c/lib -Itest/c/$(word 3,$(subst /, ,$1))) \
  $(if $(filter bench/%,$1),-D_POSIX_C_SOURCE=200809L -Ibench/core))

NODE_FLAGS  := -Ic_src/common -D_GNU_SOURCE -DHOLT_VERSION='"$(VERSION)"'
NODE_LIBS   := -luv -lmd -lconfuse -lmicrohttpd -lssl -lcrypto -lresolv
EI_LIBS      = -L$(call quote,$(ERL_EI_LIBDIR)) -lei -pthread
CLIENT_LIBS  = $(EI_LIBS) -ljansson -lssl -lcrypto -lm
LIBCLIENT_SONAME := libholt-client.so.0

release_FLAGS := -O2
$(NIF_TREE)_FLAGS := $(release_FLAGS)
verify_FLAGS  := -O2 -DHOLT_VERIFY -Werror
asan_FLAGS    := -O1 -DHOLT_VERIFY -fno-omit-frame-pointer \
                 -fsanitize=address,undefined -fno-sanitize-recover=all
tsan_FLAGS    := -O1 -fno-omit-frame-pointer -fsanitize=thread
fuzz_FLAGS    := $(asan_FLAGS) -fsanitize=fuzzer-no-link
cover_FLAGS   := -O0 -DHOLT_VERIFY -fprofile-instr-generate -fcoverage-mapping
# The new names put timed.c between the VM and the NIF. A fortified memcpy would bypass work.c.
timed_FLAGS    = $(release_FLAGS) $(COUNT_BLOCKS) -U_FORTIFY_SOURCE -Dnif_init=timed_nif_init \
                 -Denif_open_resource_type_x=timed_open_resource_type_x
COUNT_BLOCKS  := -fsanitize-coverage=trace-pc
$(NATIVE)/timed/test/c/timed/timed.o $(NATIVE)/timed/test/c/timed/work.o: COUNT_BLOCKS :=

# Whatever CC is.
FUZZ_CC ?= clang
$(NATIVE)/fuzz/% $(NATIVE)/cover/%: override CC := $(FUZZ_CC)

# A library that has been upgraded stays where it is: what it has opened calls
# its functions.  macOS never unloads one that has thread-local variables.
# The compiler's target decides, not the host.
ifeq ($(shell echo __APPLE__ | $(CC) $(CFLAGS) -E -P -x c - 2>/dev/null),1)
NIF_LDFLAGS := -shared -undefined dynamic_lookup
else
NIF_LDFLAGS := -shared -Wl,-z,nodelete
endif

objects = $(patsubst %.c,$(NATIVE)/$1/%.o,$2)

#-----------------------------------------------------------------------------
# Native code

# Commands that identify a target. The macros tell apart two C libraries behind one compiler.
COMPILER_ID = echo $(call quote,$(CC) $(CFLAGS) $(LDFLAGS)) && $(CC) -dumpmachine && $(CC) --version
LIBC_ID = $(CC) $(CFLAGS) -E -dM -include limits.h -x c /dev/null | sort
ERTS_ID = cat $(call quote,$(ERTS_INCLUDE_DIR))/erl_*.h | cksum

TARGET_TREES := _build/targets
ifeq ($(MAKECMDGOALS),app-native)
TARGET_ID := $(shell { export LC_ALL=C; $(COMPILER_ID); $(LIBC_ID); $(ERTS_ID); } 2>&1 | cksum)
NATIVE := $(TARGET_TREES)/$(firstword $(TARGET_ID))
NIF    := $(NATIVE)/holt_nif.so
endif

## native        Build the NIF, priv/holt_nif.so
.PHONY: native
native: $(NIF)

# Gives one build of the application, the directory $HOLT_APP_DIR, a NIF of its own. Builds for
# several targets share these sources, and mix and rebar3 link the priv of each to ours.
#
# The build's priv stays a link, to another directory. If it were a directory, mix would copy our
# priv into it, over a library that a running VM may have mapped. What `make node` has built is
# copied too, so that a release has it.
.PHONY: app-native
app-native: $(NIF)
	@root=$$PWD && cd "$${HOLT_APP_DIR:?}" && mkdir -p native && \
	for file in $< $(wildcard $(HOLTD) $(CLIENT)); do \
	  if ! cmp -s "$$root/$$file" native/$${file##*/}; then \
	    cp "$$root/$$file" new.$$$$ && mv -f new.$$$$ native/$${file##*/} || exit; \
	  fi; \
	done && \
	if ! [ priv -ef native ]; then \
	  rm -rf priv && { ln -s native priv 2>/dev/null || cp -R native priv; }; \
	fi

# A hook of rebar3 is told where the application's build is only if mix runs rebar3. The build of a
# checkout, or of a part of an umbrella, has a link to our src. A fetched dependency, and holt as
# the project, use our priv.
.PHONY: rebar-native
rebar-native:
	@app=$$REBAR_BARE_COMPILER_OUTPUT_DIR; \
	if [ "$${app##*/}" = holt ] && ! [ "$$app" -ef . ]; then \
	  HOLT_APP_DIR=$$app $(MAKE) app-native; exit; \
	fi; \
	for app in "$$REBAR_CHECKOUTS_OUT_DIR/holt" "$$REBAR_DEPS_DIR/holt"; do \
	  if [ "$$app/src" -ef src ] && ! [ "$$app" -ef . ] && ! [ "$$REBAR_ROOT_DIR" -ef . ]; then \
	    HOLT_APP_DIR=$$app $(MAKE) app-native; exit; \
	  fi; \
	done; \
	$(MAKE) native

$(NIF): $(call objects,$(NIF_TREE),$(NIF_SRC)) $(NATIVE)/libholt.a
	$(say) LD $@
	@mkdir -p $(@D)
	$(Q)$(CC) $(LDFLAGS) $(NIF_LDFLAGS) -o $@.new $^
	@mv -f $@.new $@

$(NATIVE)/libholt.a: $(call objects,release,$(CORE_SRC))
	$(say) AR $@
	@mkdir -p $(@D)
	@rm -f $@
	$(Q)$(AR) rcs $@ $^

# Each tree records the compiler and the OTP headers that built it. A record is
# rewritten only when it differs, so switching either one rebuilds what depends on it.
record = mkdir -p $(@D) && now=$$($1) && { [ "$$now" = "$$(cat $@ 2>/dev/null)" ] || \
  printf '%s\n' "$$now" >$@; }

.PHONY: FORCE
.PRECIOUS: $(NATIVE)/%/compiler.id
$(NATIVE)/%/compiler.id: FORCE
	@$(call record,$(COMPILER_ID))

$(NATIVE)/%/erts.id: FORCE
	@test -f $(call quote,$(ERTS_INCLUDE_DIR))/erl_nif.h || { \
	  echo "holt: no erl_nif.h in" $(call quote,$(ERTS_INCLUDE_DIR)). \
	    "Install OTP's headers (Debian: erlang-dev) or set ERTS_INCLUDE_DIR." >&2; exit 1; }
	@$(call record,$(ERTS_ID))

USES_OTP := $(LIBCLIENT_SRC) $(PROGRAM_SRC) \
  $(NIF_SRC) $(CLIENT_SRC) $(TEST_NIF_SRC) $(RACES_SRC) $(TEST_NODE_SRC) $(TIMED_SRC)

# One set of rules per tree: objects, and the programs made of them.
#
# Firmware builds put -fPIE and -pie into the flags of every dependency. The last such option wins,
# so -fPIC and -shared come after the user's flags.
define tree
$(call objects,$1,$(USES_OTP)): $(NATIVE)/$1/erts.id
$(call objects,$1,$(NODE_SRC) $(CLIENT_SRC)): src/holt.app.src

$(NATIVE)/$1/%.o: %.c Makefile $(NATIVE)/$1/compiler.id
	$$(say) CC $$<
	@mkdir -p $$(@D)
	$$(Q)$$(CC) $(BASE_FLAGS) $$($1_FLAGS) $$(call FOLDER_FLAGS,$$<) $$(CFLAGS) -fPIC \
	  -MMD -MP -c -o $$@ $$<

$(NATIVE)/$1/test_unit: $(call objects,$1,$(CORE_SRC) $(LIB_SRC) $(UNIT_SRC))
	$$(say) LD $$@
	$$(Q)$$(CC) $$($1_FLAGS) $$(LDFLAGS) -o $$@ $$^ -lcunit

$(NATIVE)/$1/test_node: $(call objects,$1,$(CORE_SRC) $(LIB_SRC) \
  $(filter-out c_src/node/main.c,$(NODE_SRC)) \
  $(filter-out c_src/client/holt.c,$(CLIENT_SRC)) $(TEST_NODE_SRC))
	$$(say) LD $$@
	$$(Q)$$(CC) $$($1_FLAGS) $$(LDFLAGS) -o $$@ $$^ $(NODE_LIBS) $$(CLIENT_LIBS) -lcunit

$(NATIVE)/$1/holtd: $(call objects,$1,$(CORE_SRC) $(NODE_SRC))
	$$(say) LD $$@
	$$(Q)$$(CC) $$($1_FLAGS) $$(LDFLAGS) -o $$@ $$^ $(NODE_LIBS)

$(NATIVE)/$1/holt: $(call objects,$1,$(CORE_SRC) $(CLIENT_SRC))
	$$(say) LD $$@
	$$(Q)$$(CC) $$($1_FLAGS) $$(LDFLAGS) -o $$@ $$^ $$(CLIENT_LIBS)

$(NATIVE)/$1/libholt-client.a: $(call objects,$1,$(LIBCLIENT_SRC) c_src/core/base/etf.c)
	$$(say) AR $$@
	@rm -f $$@
	$$(Q)$$(AR) rcs $$@ $$^

$(NATIVE)/$1/libholt-client.so: $(call objects,$1,$(LIBCLIENT_SRC) c_src/core/base/etf.c)
	$$(say) LD $$@
	$$(Q)$$(CC) -Wl,-soname,$(LIBCLIENT_SONAME),--exclude-libs,ALL $$($1_FLAGS) \
	  $$(LDFLAGS) -shared -o $$@ $$^ $$(EI_LIBS)

$(NATIVE)/$1/puppet: $(call objects,$1,test/c/program/puppet.c) $(NATIVE)/$1/libholt-client.a
	$$(say) LD $$@
	$$(Q)$$(CC) $$($1_FLAGS) $$(LDFLAGS) -o $$@ $$^ $$(EI_LIBS)

$(NATIVE)/$1/test_nif: $(call objects,$1,$(CORE_SRC) $(NIF_SRC) $(TEST_NIF_SRC))
	$$(say) LD $$@
	$$(Q)$$(CC) $$($1_FLAGS) $$(LDFLAGS) -o $$@ $$^ -pthread

$(NATIVE)/$1/test_sim: $(call objects,$1,$(CORE_SRC) $(LIB_SRC) $(SIM_SRC))
	$$(say) LD $$@
	$$(Q)$$(CC) $$($1_FLAGS) $$(LDFLAGS) -o $$@ $$^
endef
$(foreach kind,$(sort release $(NIF_TREE)) verify asan tsan fuzz cover timed,\
  $(eval $(call tree,$(kind))))

# A copy of the application for `make stalls`, with the NIF that counts its work.
TIMED := $(CURDIR)/$(NATIVE)/timed/holt

$(TIMED)/priv/holt_nif.so: $(call objects,timed,$(CORE_SRC) $(NIF_SRC) $(TIMED_SRC))
	$(say) LD $@
	@mkdir -p $(@D)
	$(Q)$(CC) $(LDFLAGS) $(NIF_LDFLAGS) -o $@ $^ \
	  $$(sed -n 's/^WRAP(\([a-z_]*\),.*/-Wl,--wrap=\1/p' test/c/timed/work.c)

# tools/watch-crashes preloads this.
$(NATIVE)/signals.so: $(call objects,release,$(WATCH_SRC))
	$(say) LD $@
	$(Q)$(CC) $(LDFLAGS) -shared -o $@ $^

# The lock-free parts of the NIF, with a hook before each atomic load.
PREEMPTED_SRC := c_src/nif/nif_index.c c_src/nif/nif_instance.c

$(NATIVE)/races/%.o: %.c Makefile $(NATIVE)/asan/compiler.id $(NATIVE)/asan/erts.id
	$(say) CC "$< (races)"
	@mkdir -p $(@D)
	$(Q)$(CC) $(BASE_FLAGS) $(asan_FLAGS) $(call FOLDER_FLAGS,$<) $(CFLAGS) \
	  -include test/c/races/preempt.h -MMD -MP -c -o $@ $<

$(NATIVE)/races/test_races: $(call objects,races,$(PREEMPTED_SRC)) \
  $(call objects,asan,$(CORE_SRC) $(filter-out $(PREEMPTED_SRC),$(NIF_SRC)) $(RACES_SRC) \
    $(addprefix test/c/nif/,fake_enif.c fake_term.c user.c))
	$(say) LD $@
	$(Q)$(CC) $(asan_FLAGS) $(LDFLAGS) -o $@ $^ -pthread

# The NIF with one fault each; all else is that of its sanitizer's tree.
NIF_FAULTS := $(shell sed -n 's/^  XX.\([0-9]*\), \([a-z]*\), .*/\2:\1/p' c_src/nif/nif_fault.h)

define fault
$(NATIVE)/fault/$2/$1/%.o: %.c Makefile $(NATIVE)/$2/compiler.id $(NATIVE)/$2/erts.id
	$$(say) CC "$$< (fault $1)"
	@mkdir -p $$(@D)
	$$(Q)$$(CC) $(BASE_FLAGS) $$($2_FLAGS) $$(call FOLDER_FLAGS,$$<) $$(CFLAGS) \
	  -DNIF_FAULT=$1 -MMD -MP -c -o $$@ $$<

$(NATIVE)/fault/$2/$1/test_nif: $(call objects,fault/$2/$1,$(NIF_SRC)) \
  $(call objects,$2,$(CORE_SRC) $(TEST_NIF_SRC))
	$$(say) LD $$@
	$$(Q)$$(CC) $$($2_FLAGS) $$(LDFLAGS) -o $$@ $$^ -pthread
endef
$(foreach pair,$(NIF_FAULTS),$(eval $(call fault,$(word 2,$(subst :, ,$(pair))),$(word 1,$(subst :, ,$(pair))))))

# A target of fuzzing: with libFuzzer, or with replay.c.
NODE_PARTS := $(filter-out c_src/node/main.c,$(NODE_SRC))
fuzz_map_SRC      := test/c/unit/support/pair.c
fuzz_map_LIBS     := -lcunit
fuzz_packet_SRC   := test/c/unit/support/pair.c
fuzz_packet_LIBS  := -lcunit
fuzz_rows_SRC     := test/c/fuzz/rows_model.c test/c/fuzz/rows_walks.c
fuzz_commands_SRC := test/c/fuzz/deaf.c test/c/fuzz/controls.c \
  $(filter-out %/connection.c %/listen.c %/epmd.c,$(NODE_PARTS))
$(foreach name,config options,$(eval fuzz_$(name)_SRC := $(NODE_PARTS) test/c/fuzz/given.c))
$(foreach name,gossip handshake snapshot socket terms,$(eval fuzz_$(name)_SRC := $(NODE_PARTS)))
fuzz_frames_SRC   := $(NODE_PARTS) test/c/fuzz/controls.c
$(foreach name,$(FUZZ_NODE),$(eval fuzz_$(name)_LIBS := $(NODE_LIBS)))

define fuzz_target
$(NATIVE)/$1/fuzz_$2: $(call objects,$1,$(CORE_SRC) $(LIB_SRC) $(fuzz_$2_SRC) \
  $(patsubst %,test/c/fuzz/%.c,fuzz store fuzz_$2 $(if $(filter fuzz,$1),,replay)))
	$$(say) LD $$@
	$$(Q)$$(CC) $$($1_FLAGS) $(if $(filter fuzz,$1),-fsanitize=fuzzer) $$(LDFLAGS) -o $$@ $$^ \
	  $$(fuzz_$2_LIBS)
endef
FUZZ_TARGETS := $(FUZZ_CORE) $(if $(NODE_MISSING),,$(FUZZ_NODE))
$(foreach kind,verify asan fuzz cover,$(foreach name,$(FUZZ_CORE) $(FUZZ_NODE),\
  $(eval $(call fuzz_target,$(kind),$(name)))))

## node          Build the daemon priv/holtd and its command line priv/holt
.PHONY: node
ifeq ($(NODE_MISSING),)
node: $(HOLTD) $(CLIENT)
	@:
else
node:
	@echo "no $(NODE_MISSING): the daemon is left out (tools/require node)"
endif

$(HOLTD): $(NATIVE)/release/holtd
	@mkdir -p $(@D)
	@cp $< $@.new && mv -f $@.new $@

$(CLIENT): $(NATIVE)/release/holt
	@mkdir -p $(@D)
	@cp $< $@.new && mv -f $@.new $@

## install-node  Install holtd, holt, the C client library and a systemd unit
##                 into DESTDIR/PREFIX (PREFIX=/usr/local)
PREFIX ?= /usr/local
# The sanitizers install their own tree.
INSTALL_TREE := release
.PHONY: install-node
install-node: $(addprefix $(NATIVE)/$(INSTALL_TREE)/,holtd holt libholt-client.a libholt-client.so)
	install -d $(addprefix $(DESTDIR)$(PREFIX)/,bin include/holt lib/pkgconfig lib/systemd/system)
	install $(filter %/holtd %/holt,$^) $(DESTDIR)$(PREFIX)/bin
	install -m 644 c_src/libclient/holt/client.h $(DESTDIR)$(PREFIX)/include/holt
	install -m 644 $(filter %.a,$^) $(DESTDIR)$(PREFIX)/lib
	install $(filter %.so,$^) $(DESTDIR)$(PREFIX)/lib/$(LIBCLIENT_SONAME)
	ln -sf $(LIBCLIENT_SONAME) $(DESTDIR)$(PREFIX)/lib/libholt-client.so
	sed -e 's|@PREFIX@|$(PREFIX)|' -e 's|@VERSION@|$(VERSION)|' \
	  -e 's|@EI_INCLUDE_DIR@|$(ERL_EI_INCLUDE_DIR)|' -e 's|@EI_LIBDIR@|$(ERL_EI_LIBDIR)|' \
	  c_src/libclient/holt-client.pc.in >$(DESTDIR)$(PREFIX)/lib/pkgconfig/holt-client.pc
	sed 's|=/usr/local/|=$(PREFIX)/|' examples/c_node/holtd.service \
	  >$(DESTDIR)$(PREFIX)/lib/systemd/system/holtd.service

# The microbenchmarks: one program per file, from what ships.
$(NATIVE)/bench/%: $(NATIVE)/release/bench/core/%.o $(NATIVE)/libholt.a
	$(say) LD $@
	@mkdir -p $(@D)
	$(Q)$(CC) $(LDFLAGS) -o $@ $^

$(NATIVE)/bench_program: $(call objects,release,bench/program/bench_program.c) \
  $(NATIVE)/release/libholt-client.a
	$(say) LD $@
	$(Q)$(CC) $(LDFLAGS) -o $@ $^ $(EI_LIBS)

$(NATIVE)/bench_relay: $(call objects,release,bench/program/bench_relay.c)
	$(say) LD $@
	$(Q)$(CC) $(LDFLAGS) -o $@ $^

.PHONY: bench-native
bench-native: $(patsubst bench/core/%.c,$(NATIVE)/bench/%,$(BENCH_SRC)) \
  $(NATIVE)/bench_relay $(if $(NODE_MISSING),,$(NATIVE)/bench_program)
	@:

#-----------------------------------------------------------------------------
# Erlang and Elixir

## all           Build the NIF and Erlang modules, plus Elixir and holtd if possible
.PHONY: all
all: native erlang elixir node

.PHONY: erlang
erlang: native
	$(say) REBAR3 compile
	$(Q)$(CLEAN_ENV) QUIET=1 $(REBAR3) compile

## elixir        Build the Elixir modules next to the Erlang ones
.PHONY: elixir
elixir: erlang $(if $(and $(ELIXIRC),$(ELIXIR_SRC)),$(EBIN)/.elixir)
ifeq ($(ELIXIRC),)
	@echo "no elixirc: the Elixir modules are left out"
endif

# All of them at once: there are few, and elixirc knows their order.
$(EBIN)/.elixir: $(ELIXIR_SRC) $(shell find src -name "*.erl") $(NATIVE)/release/erts.id | erlang
	$(say) ELIXIR "$(words $(ELIXIR_SRC)) files"
	@rm -f $(EBIN)/Elixir.*.beam
	$(Q)elixirc $(ELIXIRC_FLAGS) --ignore-module-conflict -pa $(EBIN) -o $(EBIN) \
	  $(ELIXIR_SRC)
	@touch $@

## docs          Build the Erlang API reference in _build/doc
.PHONY: docs
docs: all
	$(Q)$(CLEAN_ENV) $(REBAR3) edoc

## package       Build the source package in _build/package
.PHONY: package
package:
	@tools/package _build/package

#-----------------------------------------------------------------------------
# Trying it, testing it

## demo          Run a demo cluster on this machine
.PHONY: demo
demo:
	@tools/require demo
	@$(MAKE) --no-print-directory all
	@examples/demo/run

## examples      Run every program in examples/
.PHONY: examples
examples:
	@tools/require examples
	@$(MAKE) --no-print-directory all
	@$(CLEAN_ENV) examples/run

## test          Run the quick tests
##                 ONLY="unit holt_ring_SUITE[:case] ring_test[:line]" selects tests
##                 OTP=28 uses that release (needs micromamba); SEED=n sets the seed
.PHONY: test
test:
	@tools/require test
	@$(CLEAN_ENV) JOBS=$(JOBS) tools/run-tests quick

## test-all      Run all tests; same options
##                 RESUME=1 repeats only the stages that have failed or not run
.PHONY: test-all
test-all:
	@tools/require test-all
	@$(CLEAN_ENV) JOBS=$(JOBS) tools/run-tests all

## test-drivers  Run the store's contract with each PostgreSQL driver on ERL_LIBS (OTP=28)
.PHONY: test-drivers
test-drivers:
	@tools/require test
	@$(CLEAN_ENV) JOBS=$(JOBS) tools/test-drivers

## flakes        Print each real-node case's failure rate under CPU load (ROUNDS=5, ONLY, OTP)
.PHONY: flakes
flakes:
	@tools/require test-all
	@$(CLEAN_ENV) JOBS=$(JOBS) tools/flakes

## release-check Run all tests on each toolchain, and the sanitizers (needs micromamba; RESUME=1)
.PHONY: release-check
release-check:
	@$(CLEAN_ENV) tools/release-check

# What the driver runs, without running it.
TEST_TREE := asan
.PHONY: test-unit-native test-node-native test-sim-native test-corpus-native test-races-native
.PHONY: test-program-native test-nif-native
test-program-native: $(if $(NODE_MISSING),,$(NATIVE)/release/puppet)
	@:
test-races-native: $(NATIVE)/races/test_races
	@:
test-corpus-native: $(addprefix $(NATIVE)/$(TEST_TREE)/fuzz_,$(FUZZ_TARGETS))
	@:
test-unit-native: $(if $(UNIT_SRC),$(NATIVE)/$(TEST_TREE)/test_unit)
	@:
test-node-native: $(if $(TEST_NODE_SRC),$(NATIVE)/$(TEST_TREE)/test_node)
	@:
test-nif-native: $(NATIVE)/$(TEST_TREE)/test_nif
	@:
test-sim-native: $(if $(SIM_SRC),$(NATIVE)/verify/test_sim)
	@:

## sanitize      Test the C code under sanitizers and valgrind (ONLY=nif-tsan)
.PHONY: sanitize
sanitize:
	@tools/require sanitize
	@$(CLEAN_ENV) JOBS=$(JOBS) tools/sanitize

# What it runs, without running it.
.PHONY: sanitize-native
sanitize-native: $(addprefix $(NATIVE)/,asan/test_unit asan/test_sim asan/test_nif tsan/test_nif \
  $(foreach fault,$(NIF_FAULTS),fault/$(subst :,/,$(fault))/test_nif) \
  $(if $(NODE_MISSING),,asan/test_node tsan/test_node asan/holtd asan/holt asan/puppet \
    asan/libholt-client.so release/holtd)) \
  test-corpus-native
	@:
.PHONY: sanitize-has-node
sanitize-has-node:
	@echo $(if $(NODE_MISSING),,yes)

## soak          Run the randomized tests with new seeds, for about MINUTES=10
.PHONY: soak
soak:
	@tools/require test
	@$(CLEAN_ENV) JOBS=$(JOBS) tools/soak

## soak-deploys  Run named children through REPLACEMENTS=200 new nodes and NETSPLITS=50
.PHONY: soak-deploys
soak-deploys:
	@tools/require test
	@REPLACEMENTS=$${REPLACEMENTS:-200} NETSPLITS=$${NETSPLITS:-50} SEED=$${SEED:-$$(date +%s)} \
	  STAGE_SECONDS_MAX=0 $(CLEAN_ENV) JOBS=$(JOBS) tools/run-tests holt_named_soak_SUITE

## soak-silence  Check for MINUTES=30 that delay, loss, bulk traffic and pauses move no child
.PHONY: soak-silence
soak-silence:
	@tools/require test-all
	@SILENCE_SECONDS=$$((60 * $${MINUTES:-30})) STAGE_SECONDS_MAX=0 $(CLEAN_ENV) JOBS=$(JOBS) \
	  tools/run-tests holt_silence_soak_SUITE

## fuzz          Fuzz the parsers with libFuzzer (MINUTES=2 each, TARGETS="rows key")
TARGETS ?= $(FUZZ_TARGETS)
.PHONY: fuzz
fuzz:
	@tools/require fuzz
	@$(MAKE) --no-print-directory $(addprefix $(NATIVE)/fuzz/fuzz_,$(TARGETS))
	@tools/fuzz run $(TARGETS)

# Seeds, what is kept and what was found, minimized: what is kept from now on.
.PHONY: fuzz-keep
fuzz-keep: $(addprefix $(NATIVE)/fuzz/fuzz_,$(TARGETS)) $(addprefix $(NATIVE)/asan/fuzz_,$(TARGETS))
	@tools/fuzz keep $(TARGETS)

# Which lines the corpora reach.
.PHONY: fuzz-cover
fuzz-cover: $(addprefix $(NATIVE)/cover/fuzz_,$(TARGETS))
	@tools/fuzz cover $(TARGETS)

## mutants       Check that the tests catch planted bugs (MUTANTS="3 17")
.PHONY: mutants
mutants: $(NATIVE)/verify/test_sim $(NATIVE)/verify/test_unit
	@tools/mutants
	@$(if $(MUTANTS),:,$(CLEAN_ENV) JOBS=$(JOBS) tools/build-tests && tools/mutants-entity)

## model         Model-check the protocol with spin (MODELS=stream)
.PHONY: model
model:
	@tools/require model
	@tools/model

# With OTP=28, the benchmarks use that toolchain and the tests' build for it.
BENCH_BUILD = $(if $(OTP),$(CLEAN_ENV) JOBS=$(JOBS) tools/build-tests $(OTP),\
  $(MAKE) --no-print-directory all)
BENCH_EBIN = $(CURDIR)/$(if $(OTP),_build/otp-$(OTP)/lib/holt/ebin,$(EBIN))
BENCH_TOOLS = $(if $(OTP),tools/toolchain $(OTP))

## bench         Run the headline benchmarks (ROWS=all, ROWS=lookup,join, OTP=28)
.PHONY: bench
bench:
	@tools/require bench
	+@$(BENCH_BUILD)
	@$(MAKE) --no-print-directory bench-native
	@EBIN=$(BENCH_EBIN) $(BENCH_TOOLS) bench/run $(ROWS)

## stalls        Check that no NIF call does over 1 ms of work (NAMES=1000000)
.PHONY: stalls
stalls:
	@tools/require bench
	+@$(BENCH_BUILD)
	@$(BENCH_TOOLS) $(MAKE) --no-print-directory bench-native $(TIMED)/priv/holt_nif.so
	@mkdir -p $(TIMED)/ebin && cp $(BENCH_EBIN)/holt*.app $(BENCH_EBIN)/holt*.beam $(TIMED)/ebin
	@$(BENCH_TOOLS) erlc -DNIF_TIMED -o $(TIMED)/ebin src/base/holt_nif.erl
	@EBIN=$(TIMED)/ebin $(BENCH_TOOLS) bench/run stalls

#-----------------------------------------------------------------------------
# Checking it

## check         Run all static checks: gcc and clang warnings, Dialyzer, xref, EDoc, tidy, lint
##                 SKIP=extended leaves out clang and EDoc, and lints only what is unreleased
.PHONY: check
check:
	@tools/require check
	@$(MAKE) --no-print-directory native
	@$(MAKE) --no-print-directory check-beam check-c tidy
	@$(if $(filter extended,$(SKIP)),JOBS=$(JOBS) tools/lint --unreleased,\
	  $(MAKE) --no-print-directory check-extended)

.PHONY: check-extended check-edoc
check-extended: check-edoc check-clang
	@JOBS=$(JOBS) tools/lint

check-edoc: native
	@$(CLEAN_ENV) $(REBAR3) as check edoc

## lint          Run clang-tidy, shellcheck, actionlint and the Erlang linter (FILES="a.c b.erl")
.PHONY: lint
lint:
	@tools/require check
	@JOBS=$(JOBS) tools/lint $(FILES)

# tools/lint decides which files these run on.
clang-tidy/%: FORCE
	$(Q)clang-tidy --quiet $* -- -x c -std=c11 -Iinclude -DHOLT_VERIFY -fno-caret-diagnostics \
	  $(call FOLDER_FLAGS,$*)

CHECKED_SRC := $(CORE_SRC) $(NIF_SRC) $(LIB_SRC) $(UNIT_SRC) $(SIM_SRC) \
  $(TEST_NIF_SRC) $(RACES_SRC) $(TIMED_SRC) $(WATCH_SRC) $(BENCH_SRC) $(FUZZ_CORE_SRC) \
  $(if $(NODE_MISSING),,$(NODE_SRC) $(CLIENT_SRC) $(TEST_NODE_SRC) $(FUZZ_NODE_SRC) \
    $(LIBCLIENT_SRC) $(PROGRAM_SRC))
CLANG := $(shell command -v clang 2>/dev/null)

# Many of gcc's warnings come from its optimiser, so its check is the build that the tests use.
.PHONY: check-c check-clang
check-c: $(call objects,verify,$(CHECKED_SRC))
	@:

check-clang: $(if $(CLANG),$(call objects,clang,$(CHECKED_SRC)))
	@$(if $(CLANG),:,echo "no clang: not checked with it")

$(call objects,clang,$(USES_OTP)): $(NATIVE)/clang/erts.id

# clang's warnings come from its front end, so these objects are empty.
$(NATIVE)/clang/%.o: %.c Makefile
	$(say) CHECK "$< (clang)"
	@mkdir -p $(@D)
	$(Q)$(CLANG) $(BASE_FLAGS) -fsyntax-only -Werror -DHOLT_VERIFY $(call FOLDER_FLAGS,$<) \
	  $(CFLAGS) -MMD -MP -MF $(@:.o=.d) -MT $@ $<
	@touch $@

.PHONY: check-beam
check-beam: native
	$(Q)$(CLEAN_ENV) $(REBAR3) as check do compile, xref, dialyzer
	@if [ -n "$(and $(ELIXIRC),$(ELIXIR_SRC))" ]; then \
	  rm -rf _build/check/elixir && mkdir -p _build/check/elixir && \
	  elixirc --warnings-as-errors -pa _build/check/lib/holt/ebin \
	    -o _build/check/elixir $(ELIXIR_SRC); fi

## tidy          Check layering, formatting, and line and function lengths
.PHONY: tidy
tidy: $(NATIVE)/libholt.a $(if $(NODE_MISSING),,$(call objects,release,$(NODE_SRC)))
	@tools/tidy $(NATIVE)/libholt.a

## format        Format the C and Elixir sources
.PHONY: format
format:
	clang-format -i $$(find include c_src test/c bench examples -name '*.[ch]' 2>/dev/null)
	if command -v mix >/dev/null 2>&1; then mix format; fi

#-----------------------------------------------------------------------------
# Housekeeping

## clean         Remove all build output
.PHONY: clean
clean: clean-native
	@rm -rf _build

.PHONY: clean-native
clean-native:
	@rm -rf $(NATIVE) $(TARGET_TREES) $(NIF) $(HOLTD) $(CLIENT)

## help          Show this list
.PHONY: help
help:
	@sed -n -e 's/^##  /        /p' -e 's/^## /  make /p' $(firstword $(MAKEFILE_LIST))

# Each tree's copy of this object contains NIF_CKSUM.
$(shell test -d $(NATIVE) && find $(NATIVE) -name nif_instance.o): $(NIF_INPUTS)

-include $(shell test -d $(NATIVE) && find $(NATIVE) -name '*.d')
