%% SPDX-License-Identifier: Apache-2.0
%% A conditional expression.
-define(IF(Condition, Then, Else), (case Condition of true -> Then; false -> Else end)).
